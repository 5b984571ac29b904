//! A blocking client that finds the leader.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::{SocketAddr, TcpStream},
    thread,
    time::{Duration, Instant},
};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(20);

pub(crate) struct Client {
    members: Vec<SocketAddr>,
    current: usize,
    connection: Option<BufReader<TcpStream>>,
    timeout: Duration,
}

impl Client {
    /// A client that tries these members in turn, for up to `timeout` per request.
    pub(crate) fn new(members: &[SocketAddr], timeout: Duration) -> Self {
        Self { members: members.to_vec(), current: 0, connection: None, timeout }
    }

    /// Retries a request until it succeeds, and returns the value of the response.
    ///
    /// It also retries after an unknown outcome, so a write may be applied twice, even after a later one.
    pub(crate) fn call(&mut self, request: &str) -> io::Result<Option<String>> {
        let began = Instant::now();
        loop {
            match self.attempt(request) {
                Ok(value) => return Ok(value),
                Err(error) if began.elapsed() > self.timeout => {
                    return Err(io::Error::other(format!("`{request:.40}` timed out: {error}")));
                }
                Err(_) => self.current = (self.current + 1) % self.members.len(),
            }
            thread::sleep(RETRY_PAUSE);
        }
    }

    fn attempt(&mut self, request: &str) -> io::Result<Option<String>> {
        // A connection is reused only after a success, so that a late response is never taken for the next one.
        let mut connection = self.connection.take().map_or_else(|| self.connect(), Ok)?;
        connection.get_mut().write_all(format!("{request}\n").as_bytes())?;
        let mut line = String::new();
        connection.read_line(&mut line)?;
        let value = match line.strip_suffix('\n').ok_or(io::ErrorKind::UnexpectedEof)? {
            "ok" => None,
            line => Some(line.strip_prefix("ok ").ok_or_else(|| io::Error::other(line))?.to_owned()),
        };
        self.connection = Some(connection);
        Ok(value)
    }

    fn connect(&self) -> io::Result<BufReader<TcpStream>> {
        let stream = TcpStream::connect_timeout(&self.members[self.current], ATTEMPT_TIMEOUT)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(ATTEMPT_TIMEOUT))?;
        stream.set_write_timeout(Some(ATTEMPT_TIMEOUT))?;
        Ok(BufReader::new(stream))
    }
}
