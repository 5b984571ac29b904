//! Bolt, byte by byte. `tests/drivers` has real drivers, and what takes a minute.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    sync::Arc,
};

use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::harness::{Cluster, WAIT_TIMEOUT};

pub(crate) const GREETING: [[u8; 4]; 5] = [[0x60, 0x60, 0xB0, 0x17], [0, 0, 0, 5], [0; 4], [0; 4], [0; 4]];
pub(crate) const RESET: u8 = 0x0F;
pub(crate) const BEGIN: u8 = 0x11;
pub(crate) const COMMIT: u8 = 0x12;
/// A result that is too large to buffer or wait for.
const ENDLESS: &str = "UNWIND range(1, 9999) AS a UNWIND range(1, 9999) AS b UNWIND range(1, 9999) AS c";

/// The response to a request, rows included, as searchable text.
type Reply = Result<String, String>;

/// A connection in Bolt 5.0.
#[derive(Debug)]
pub(crate) struct Driver(TcpStream);

impl Driver {
    pub(crate) fn log_on(address: &str, user: &str, password: &str) -> Result<Self, String> {
        Self::greet(address, basic_hello(user, password))
    }

    /// A connection of a driver that follows routing tables.
    pub(crate) fn routed(address: &str) -> Self {
        Self::greet(address, map(&[("scheme", text("none")), ("routing", map(&[]))]))
            .expect("there are no users")
    }

    /// Reads to the end of the connection, and tells whether only keep-alives came.
    pub(crate) fn ends_unanswered(mut self) -> bool {
        let mut rest = Vec::new();
        self.0.read_to_end(&mut rest).is_ok() && rest.iter().all(|byte| *byte == 0)
    }

    fn greet(address: &str, hello: Vec<u8>) -> Result<Self, String> {
        let mut stream = TcpStream::connect(address).expect("it listens");
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
        stream.write_all(&GREETING.concat()).expect("it reads");
        stream.read_exact(&mut [0; 4]).expect("a version");
        let mut driver = Self(stream);
        driver.ask(0x01, &[hello]).map(|_| driver)
    }

    /// Runs a statement and takes two rows.
    pub(crate) fn run(&mut self, statement: &str, options: &[(&str, Vec<u8>)]) -> Reply {
        self.ask(0x10, &[text(statement), map(&[]), map(options)])?;
        self.ask(0x3F, &[map(&[("n", vec![2])])])
    }

    /// Runs a statement that only reads, and asks for its rows without waiting for them.
    pub(crate) fn start(&mut self, statement: &str) {
        self.ask(0x10, &[text(statement), map(&[]), map(&[])]).expect("it begins");
        self.send(0x3F, &[map(&[])]);
    }

    /// Reads the end of the last answer, and an empty chunk.
    pub(crate) fn await_keep_alive(&mut self) {
        let mut bytes = [1; 4];
        self.0.read_exact(&mut bytes).expect("a keep-alive");
        assert_eq!(bytes, [0; 4]);
    }

    pub(crate) fn ask(&mut self, tag: u8, fields: &[Vec<u8>]) -> Reply {
        self.send(tag, fields);
        self.answer()
    }

    pub(crate) fn send(&mut self, tag: u8, fields: &[Vec<u8>]) {
        self.0.write_all(&message(tag, fields)).expect("it reads");
    }

    pub(crate) fn answer(&mut self) -> Reply {
        let mut told = String::new();
        loop {
            let mut length = [0; 2];
            self.0.read_exact(&mut length).expect("an answer");
            let mut answer = vec![0; u16::from_be_bytes(length).into()];
            self.0.read_exact(&mut answer).expect("all of it");
            told.push_str(&String::from_utf8_lossy(&answer));
            match answer.get(1) {
                None | Some(0x71) => {}
                Some(0x70) => return Ok(told),
                Some(_) => return Err(told),
            }
        }
    }
}

/// The bookmark in an answer.
pub(crate) fn bookmark_in(answer: &str) -> &str {
    let rest = &answer[answer.find("kdb:").expect("a bookmark")..];
    rest.split(|letter: char| !letter.is_ascii_graphic()).next().unwrap_or(rest)
}

/// A request in one chunk.
pub(crate) fn message(tag: u8, fields: &[Vec<u8>]) -> Vec<u8> {
    let message = [vec![0xB0 + fields.len() as u8, tag], fields.concat()].concat();
    [&(message.len() as u16).to_be_bytes(), &message[..], &[0, 0]].concat()
}

pub(crate) fn basic_hello(user: &str, password: &str) -> Vec<u8> {
    map(&[("scheme", text("basic")), ("principal", text(user)), ("credentials", text(password))])
}

pub(crate) fn text(text: &str) -> Vec<u8> {
    [&[0xD1][..], &u16::try_from(text.len()).expect("a short text").to_be_bytes(), text.as_bytes()].concat()
}

pub(crate) fn map(entries: &[(&str, Vec<u8>)]) -> Vec<u8> {
    let bytes = entries.iter().flat_map(|(name, value)| [text(name), value.clone()].concat());
    std::iter::once(0xA0 + entries.len() as u8).chain(bytes).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_stream_and_options_and_limits_hold() {
    const FILES: u32 = 128;
    let mut cluster = Cluster::prepare(1, 2);
    cluster.launch_with_files(0, FILES, "");
    cluster.until_serving().await;
    let status = cluster.status().await.expect("it serves");
    let address = &status.nodes[0].bolt;
    let _silent: Vec<_> = (0..FILES).map(|_| TcpStream::connect(address).expect("it listens")).collect();
    let mut driver = Driver::log_on(address, "", "").expect("those who say nothing keep nobody out");

    driver.ask(BEGIN, &[map(&[])]).unwrap();
    driver.run("UNWIND ['a', 'b', 'third'] AS x CREATE (:A) RETURN x", &[]).unwrap();
    assert!(driver.run(&format!("{ENDLESS} RETURN c"), &[]).unwrap().contains("has_more"));
    assert!(driver.ask(0x3F, &[map(&[("qid", vec![0])])]).unwrap().contains("third"));
    let committed = driver.ask(COMMIT, &[]).unwrap();
    let bookmark = bookmark_in(&committed);

    let after = |bookmark: &str| ("bookmarks", [vec![0x91], text(bookmark)].concat());
    for (option, code) in [
        (("mode", text("r")), "AccessMode"),
        (("db", text("other")), "DatabaseNotFound"),
        (("imp_user", text("bob")), "Forbidden"),
        (("tx_timeout", vec![50]), "TransactionTimedOut"),
        (after("kdb:other:1"), "InvalidBookmark"),
        (after(&format!("{bookmark}000000")), "InvalidBookmark"),
    ] {
        let refused =
            driver.run(&format!("CREATE (:A) WITH 1 AS one {ENDLESS} RETURN sum(c)"), &[option]).unwrap_err();
        assert!(refused.contains(code), "{code}: {refused}");
        driver.ask(RESET, &[]).unwrap();
    }
    let counted =
        driver.run("MATCH (a:A) RETURN 'nodes: ' + toString(count(a))", &[after(bookmark)]).unwrap();
    assert!(counted.contains("nodes: 3"), "{counted}");

    driver
        .run("CREATE (:Mill)-[:FEEDS]->()", &[])
        .and(driver.run("CREATE INDEX i FOR (a:A) ON (a.x)", &[]))
        .unwrap();
    for (statement, code) in [
        ("MATCH (m:Mill) DELETE m", "ConstraintValidationFailed"),
        ("MATCH (m:Mill) CALL (m) { DELETE m } IN TRANSACTIONS", "ConstraintValidationFailed"),
        ("CREATE INDEX i FOR (a:A) ON (a.x)", "EquivalentSchemaRuleAlreadyExists"),
        ("CREATE INDEX i FOR (a:A) ON (a.y)", "IndexWithNameAlreadyExists"),
    ] {
        let refused = driver.run(statement, &[]).unwrap_err();
        assert!(refused.contains(code), "{refused}");
        driver.ask(RESET, &[]).unwrap();
    }

    // A transaction is replayed after a conflict only if all results that its client has seen stay the same.
    let mut rival = Driver::log_on(address, "", "").unwrap();
    for (statement, is_repeated) in [
        ("MERGE (m:M) ON CREATE SET m.c = 1", false),
        ("MATCH (m:M) SET m.c = m.c + 1", true),
        ("MATCH (m:M) SET m.c = m.c + 1 RETURN m.c", false),
        ("MATCH (m:M) RETURN m.c;MATCH (m:M) SET m.c = m.c + 1", false),
    ] {
        driver.ask(BEGIN, &[map(&[])]).unwrap();
        for statement in statement.split(';') {
            driver.run(statement, &[]).and(rival.run(statement, &[])).unwrap();
        }
        let committed = driver.ask(COMMIT, &[]).map(drop).map_err(|told| told.contains("Outdated"));
        assert_eq!(committed, if is_repeated { Ok(()) } else { Err(true) }, "{statement}");
        driver.ask(RESET, &[]).unwrap();
    }
    assert!(driver.run("MATCH (m:M) RETURN 'c: ' + toString(m.c)", &[]).unwrap().contains("c: 5"));

    let _others: Vec<_> =
        (2..FILES / 8).map(|_| Driver::log_on(address, "", "").expect("there is a place")).collect();
    let refused = Driver::log_on(address, "", "").unwrap_err();
    assert!(refused.contains("TransientError") && refused.contains("connections"), "{refused}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_a_certificate_only_tls_is_spoken() {
    let mut cluster = Cluster::prepare(1, 1);
    let made = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    let file = cluster.path("bolt.pem");
    std::fs::write(&file, made.cert.pem() + &made.signing_key.serialize_pem()).unwrap();
    cluster.launch_with_settings(0, &format!("bolt_tls_cert = {file:?}\nbolt_tls_key = {file:?}\n"));
    cluster.until_serving().await;
    let address = cluster.status().await.expect("it serves").nodes[0].bolt.clone();
    assert!(Driver::log_on(&address, "", "").unwrap_err().contains("TLS only"));

    let mut trusted = RootCertStore::empty();
    trusted.add(made.cert.der().clone()).unwrap();
    let config = ClientConfig::builder_with_provider(kotoba_rpc::net::tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(trusted)
        .with_no_client_auth();
    let tls = ClientConnection::new(Arc::new(config), "node".try_into().unwrap()).unwrap();
    let (mut stream, mut version) = (StreamOwned::new(tls, TcpStream::connect(address).unwrap()), [0; 4]);
    stream.write_all(&GREETING.concat()).and_then(|()| stream.read_exact(&mut version)).unwrap();
    assert_eq!(version, GREETING[1]);
    cluster.finish();
}
