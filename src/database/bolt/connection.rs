//! The server's side of a connection.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kotoba_query::{Failure, Map, NumericIds, Value};

use super::{
    answer::Success,
    chunks::{Chunker, Dechunker, Received},
    handshake::{Handshake, ProtocolError},
    limits::Limits,
    message::{Hello, Message},
    metadata::{Entries, entries},
    pack::{Dialect, Packer},
    request::{Client, Request},
    state::{Pending, State, Step},
    tag,
    unpack::{Unpacker, invalid},
    version::Version,
    waiting::MessageQueue,
};

/// The configuration of a connection.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The server's name and version. Java's driver refuses one that does not begin with `Neo4j/`.
    pub server: Arc<str>,
    /// Identifies the connection in the server's and the client's logs.
    pub connection_id: Arc<str>,
    /// The receive timeout that the client is told to use, in whole seconds. During a long request, call [`Connection::keep_alive`] more
    /// often than this.
    pub silence_max: Option<Duration>,
    /// Appends the `elementId()` of a node's or relationship's identity to a string.
    pub element_id: fn(&[u8; 32], &mut String),
    /// The memory limits.
    pub limits: Limits,
}

/// The server's side of one connection. See the [module documentation](super).
#[derive(Debug)]
pub struct Connection {
    settings: Settings,
    routed_silence_max: Option<Duration>,
    state: State,
    /// The value encoding, once the version is negotiated.
    dialect: Option<Dialect>,
    client: Client,
    routing_context: Arc<Map>,
    /// The client has authenticated at least once.
    has_authenticated: bool,
    dechunker: Dechunker,
    waiting: MessageQueue,
    /// The request that the embedder has not answered yet.
    pending: Option<Pending>,
    output: Chunker,
    /// A scratch buffer for element ids.
    text: String,
}

impl Connection {
    /// A connection that a client has just opened.
    pub fn new(settings: Settings) -> Self {
        Self {
            routed_silence_max: settings.silence_max,
            settings,
            state: State::Handshake(Handshake::default()),
            dialect: None,
            client: Client::default(),
            routing_context: Arc::default(),
            has_authenticated: false,
            dechunker: Dechunker::default(),
            waiting: MessageQueue::default(),
            pending: None,
            output: Chunker::default(),
            text: String::new(),
        }
    }

    /// Sets another [`Settings::silence_max`] for a client that [is routed](Client::is_routed).
    #[doc(hidden)]
    pub fn set_routed_silence_max(&mut self, silence_max: Duration) {
        self.routed_silence_max = Some(silence_max);
    }

    /// Consumes bytes from the client. After an error the connection [is closed](Self::is_closed).
    pub fn receive(&mut self, mut bytes: &[u8]) -> Result<(), ProtocolError> {
        if let State::Handshake(handshake) = &mut self.state {
            match handshake.next(&mut bytes) {
                Ok(None) => return Ok(()),
                Ok(Some(version)) => {
                    self.output.put_raw(&[0, 0, version.minor, version.major]);
                    self.dialect = Some(Dialect::of(version));
                    self.state = State::New;
                }
                Err(error) => {
                    self.output.put_raw(error.answer());
                    self.state = State::Closed;
                    return Err(error);
                }
            }
        }
        if !self.is_closed() {
            let message_bytes_max = self.message_bytes_max();
            while let Some(received) = self.dechunker.next(&mut bytes, message_bytes_max) {
                self.waiting.push(received);
            }
        }
        Ok(())
    }

    /// Whether to read more from the client. If not, wait until requests are answered, which applies backpressure.
    pub fn has_room(&self) -> bool {
        self.waiting.has_room(self.settings.limits.waiting_max, self.message_bytes_max())
    }

    /// Bytes of complete messages that [`Connection::poll_request`] has yet to decode.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting.bytes()
    }

    /// Like [`Connection::waiting_bytes`], including an incomplete message.
    pub fn input_bytes(&self) -> usize {
        self.waiting.bytes() + self.dechunker.len()
    }

    /// Skips the message that is still arriving, if there is one. In its turn it is answered with this failure.
    pub fn refuse_message(&mut self, failure: Failure) {
        if self.dechunker.len() > 0 {
            self.dechunker.skip();
            self.waiting.push(Received::Refused(failure));
        }
    }

    /// The next request, once the last one is answered. Only [`Request::Reset`] comes earlier; it cancels the last request, which must not
    /// be answered.
    pub fn poll_request(&mut self) -> Option<Request> {
        if self.waiting.has_urgent_reset()
            && self.state.is_logged_on()
            && self.pending != Some(Pending::Reset)
        {
            return Some(self.interrupt());
        }
        while self.pending.is_none() && !self.is_closed() {
            let received = self.waiting.pop()?;
            match self.take(received) {
                Ok(None) => {}
                Ok(request) => return request,
                Err(failure) => {
                    self.state.fail();
                    self.write_failure(failure.code, &failure.message);
                }
            }
        }
        None
    }

    /// Sends a row of the result that the client pulls.
    ///
    /// # Panics
    ///
    /// If the last request was not [`Request::Pull`].
    pub fn record(&mut self, values: &[Value]) {
        self.record_with_ids(values, &NumericIds::default());
    }

    /// Like [`Connection::record`], for a graph that assigns its own numeric ids.
    #[doc(hidden)]
    pub fn record_with_ids(&mut self, values: &[Value], ids: &NumericIds) {
        assert!(matches!(self.pending, Some(Pending::Pull(_))), "a row needs a pending PULL");
        self.write(tag::RECORD, |packer| {
            let Packer { dialect, element_id, .. } = *packer;
            Packer { output: packer.output, dialect, element_id, ids, text: packer.text }.values(values);
        });
    }

    /// Answers the last request with SUCCESS.
    ///
    /// # Panics
    ///
    /// If no request is pending, or the response does not match its kind.
    pub fn success(&mut self, success: Success<'_>) {
        let pending = self.pending.take().expect("there is a request to be answered");
        let is_hello = matches!(self.state, State::New);
        self.state.succeed(pending, &success);
        self.has_authenticated = true;
        if is_hello {
            return self.write_hello_success();
        }
        let is_in_transaction = matches!(self.state, State::Transaction(_));
        self.write_success(|metadata| match success {
            Success::Done => {}
            Success::Route(table) => metadata.routing_table(table),
            Success::Open { columns, took } => {
                metadata.texts("fields", columns);
                metadata.milliseconds("t_first", took);
                if let Pending::Run(result) = pending
                    && is_in_transaction
                {
                    metadata.count("qid", result.0);
                }
            }
            Success::More => metadata.boolean("has_more", true),
            Success::End { summary, took, database, bookmark, notifications } => {
                metadata.summary(summary);
                metadata.milliseconds("t_last", took);
                metadata.text("db", database);
                metadata.optional_text("bookmark", bookmark);
                metadata.notifications(notifications);
            }
            Success::Committed { bookmark } => metadata.optional_text("bookmark", bookmark),
        });
    }

    /// Answers the last request with FAILURE, which ends any open transaction. Clients decide by the code whether to retry. After a failed
    /// logon or reset the connection [is closed](Self::is_closed).
    ///
    /// # Panics
    ///
    /// If there is no request.
    pub fn failure(&mut self, code: &'static str, message: &str) {
        let pending = self.pending.take().expect("there is a request to be answered");
        if let Pending::Reset = pending {
            self.state = State::Closed;
        } else {
            self.state.fail();
        }
        self.write_failure(code, message);
    }

    /// Closes the connection at any time, with a FAILURE if the handshake is complete. A pending request must not be answered.
    pub fn dismiss(&mut self, code: &'static str, message: &str) {
        if self.dialect.is_some() && !self.is_closed() {
            self.write_failure(code, message);
        }
        (self.state, self.pending) = (State::Closed, None);
    }

    /// Sends a keep-alive (NOOP).
    pub fn keep_alive(&mut self) {
        if !matches!(self.state, State::Handshake(_) | State::Closed) {
            self.output.put_raw(&[0, 0]);
        }
    }

    /// The size of the buffered output. Add rows only while it is small.
    pub fn output_bytes(&self) -> usize {
        self.output.len()
    }

    /// Takes the buffered output.
    pub fn take_output(&mut self) -> Bytes {
        // Most connections are idle most of the time, and hold no memory then.
        if self.pending.is_some() { self.output.take() } else { self.output.take_all() }
    }

    /// Whether to close the connection, as soon as all output is sent.
    pub fn is_closed(&self) -> bool {
        matches!(self.state, State::Closed)
    }

    /// Whether the client is authenticated.
    pub fn is_logged_on(&self) -> bool {
        self.state.is_logged_on()
    }

    /// Whether the client has begun a message and not ended it.
    pub fn is_within_message(&self) -> bool {
        self.dechunker.is_within_message()
    }

    /// The parameters of a routed client's URL, as in `neo4j://host?zone=west`.
    #[must_use]
    pub const fn routing_context(&self) -> &Arc<Map> {
        &self.routing_context
    }

    /// The client's metadata from HELLO.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The negotiated version, after the handshake.
    pub fn version(&self) -> Option<Version> {
        self.dialect.map(|dialect| dialect.version)
    }

    fn dialect(&self) -> Dialect {
        self.dialect.expect("there are no messages before the version is agreed on")
    }

    fn message_bytes_max(&self) -> usize {
        let limits = &self.settings.limits;
        if self.has_authenticated { limits.message_bytes_max } else { limits.unauthenticated_bytes_max }
    }

    /// Handles a RESET early: the requests before it are answered with IGNORED.
    fn interrupt(&mut self) -> Request {
        if self.pending.replace(Pending::Reset).is_some() {
            self.write_ignored();
        }
        while let Some(received) = self.waiting.pop() {
            if !self.waiting.has_urgent_reset() {
                break;
            }
            if received.tag() == Some(tag::RESET) {
                // A later RESET does the work. Clients accept only SUCCESS for this one.
                self.write_success(|_| {});
            } else {
                self.write_ignored();
            }
        }
        Request::Reset
    }

    /// Decodes and handles a message. `None`: it is answered already.
    fn take(&mut self, received: Received) -> Result<Option<Request>, Failure> {
        if matches!(self.state, State::Failed) && !matches!(received.tag(), Some(tag::GOODBYE | tag::RESET)) {
            self.write_ignored();
            return Ok(None);
        }
        if let Received::Refused(failure) = received {
            return Err(failure);
        }
        let Received::Whole(message) = received else {
            let most = self.message_bytes_max();
            return Err(invalid(format!(
                "A message is longer than {most} bytes: send fewer rows at a time."
            )));
        };
        let mut limits = self.settings.limits;
        if !self.has_authenticated {
            limits.value_bytes_max = limits.value_bytes_max.min(4 * limits.unauthenticated_bytes_max);
        }
        let dialect = self.dialect();
        let unpacker = Unpacker::new(&message, dialect, &limits);
        let message = Message::read(unpacker, dialect.version, &self.client.notifications)?;
        match self.state.take(message, limits.results_max)? {
            Step::Dispatch(pending, request) => {
                self.pending = Some(pending);
                return Ok(Some(request));
            }
            Step::Hello(hello) => return Ok(self.on_hello(hello)),
            Step::Acknowledge => self.write_success(|_| {}),
            Step::Close => {}
        }
        Ok(None)
    }

    fn on_hello(&mut self, hello: Hello) -> Option<Request> {
        (self.client, self.routing_context) = (hello.client, Arc::new(hello.routing_context));
        if hello.wants_utc {
            self.dialect = Some(Dialect { has_utc: true, ..self.dialect() });
        }
        if let Some(credentials) = hello.credentials {
            self.pending = Some(Pending::LogOn);
            return Some(Request::LogOn(credentials));
        }
        self.state = State::LoggedOff;
        self.write_hello_success();
        None
    }

    /// Answers HELLO.
    fn write_hello_success(&mut self) {
        let Settings { server, connection_id, silence_max, .. } = self.settings.clone();
        let silence_max = if self.client.is_routed { self.routed_silence_max } else { silence_max };
        let has_utc_patch = self.dialect() != Dialect::of(self.dialect().version);
        self.write_success(|metadata| {
            metadata.text("server", &server);
            metadata.text("connection_id", &connection_id);
            metadata.map("hints", |hints| {
                if let Some(silence_max) = silence_max {
                    hints.count("connection.recv_timeout_seconds", silence_max.as_secs().max(1));
                }
            });
            if has_utc_patch {
                metadata.texts("patch_bolt", &["utc".into()]);
            }
        });
    }

    fn write_success(&mut self, metadata: impl FnOnce(&mut Entries<'_>)) {
        self.write(tag::SUCCESS, |packer| entries(packer.output, metadata));
    }

    /// Bolt 5.7 changes these keys.
    fn write_failure(&mut self, code: &'static str, message: &str) {
        self.write(tag::FAILURE, |packer| {
            entries(packer.output, |metadata| {
                metadata.text("code", code);
                metadata.text("message", message);
            });
        });
    }

    fn write_ignored(&mut self) {
        self.output.begin_message();
        self.output.structure(tag::IGNORED, 0);
        self.output.end_message();
    }

    /// Writes a message of one field.
    fn write(&mut self, tag: u8, field: impl FnOnce(&mut Packer<'_>)) {
        let dialect = self.dialect();
        let element_id = self.settings.element_id;
        let Self { output, text, .. } = self;
        output.begin_message();
        output.structure(tag, 1);
        field(&mut Packer { output, dialect, element_id, ids: &NumericIds::default(), text });
        self.output.end_message();
    }
}
