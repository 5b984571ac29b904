//! Requests over HTTP/1, as probes, scrapers and browsers send them.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

/// Sends `METHOD PATH` with exactly these headers. Returns the status, or 0 if there is no listener, and the body.
pub(crate) fn send(address: &str, request: &str, headers: &[&str], body: &str) -> (u16, String) {
    let Ok(mut stream) = TcpStream::connect(address) else { return (0, String::new()) };
    let length = format!("Content-Length: {}", body.len());
    let headers = [headers, &[&length]].concat().join("\r\n");
    stream.write_all(format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes()).expect("a request");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("text");
    let (head, body) = answer.split_once("\r\n\r\n").expect("headers and a body");
    (head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status"), body.to_owned())
}

pub(crate) fn get(address: &str, path: &str) -> (u16, String) {
    send(address, &format!("GET {path}"), &[], "")
}
