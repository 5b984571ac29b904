//! Random client input.

use kotoba_query::Value;
use proptest::prelude::*;

use super::{
    conversation::{end, greeted, read},
    map, message, settings, text,
};
use crate::{tag, *};

/// Answers any request, sometimes with a failure.
fn answer(connection: &mut Connection, request: &Request, choices: u8) {
    if choices % 8 == 7 {
        return connection.failure("Neo.DatabaseError.General.UnknownError", "");
    }
    match request {
        Request::LogOn(_) | Request::Begin(_) | Request::Rollback | Request::Reset => {
            connection.success(Success::Done);
        }
        Request::Route(_) => connection.success(Success::Route(&RoutingTable::default())),
        Request::Run(run) => {
            let columns: Vec<_> = run.parameters.keys().cloned().collect();
            connection.success(Success::Open { columns: &columns, took: std::time::Duration::ZERO });
        }
        Request::Pull(_) => {
            connection.record(&[Value::Null]);
            if choices.is_multiple_of(2) {
                connection.success(Success::More);
            } else {
                connection.success(end(&read()));
            }
        }
        Request::Discard(_) => connection.success(end(&read())),
        Request::Commit => connection.success(Success::Committed { bookmark: None }),
    }
}

/// Gives a connection bytes in pieces. Some requests are left unanswered for a while.
fn converse(connection: &mut Connection, bytes: &[u8], step: usize, choices: &[u8]) {
    let mut choices = choices.iter().copied().cycle();
    let mut asked = None;
    for part in bytes.chunks(step) {
        if connection.receive(part).is_err() {
            assert!(connection.is_closed());
        }
        loop {
            if let Some(request) = connection.poll_request() {
                assert!(asked.is_none() || request == Request::Reset);
                asked = Some(request);
            }
            if choices.next().is_some_and(|choices| choices.is_multiple_of(3)) {
                break;
            }
            let Some(request) = asked.take() else { break };
            answer(connection, &request, choices.next().unwrap_or_default());
        }
        connection.take_output();
    }
}

/// Any client message.
fn any_message() -> impl Strategy<Value = Vec<u8>> {
    let empty = || map([]);
    let rows = |qid| map([("n", Value::Integer(5)), ("qid", Value::Integer(qid))]);
    let messages = [
        message(tag::LOGOFF, &[]),
        message(tag::LOGON, &[empty()]),
        message(tag::BEGIN, &[empty()]),
        message(tag::RUN, &[text("A"), map([("x", Value::Float(0.5))]), empty()]),
        message(tag::RUN, &[text("B"), empty(), map([("mode", text("r")), ("db", text("d"))])]),
        message(tag::PULL, &[rows(-1)]),
        message(tag::PULL, &[rows(0)]),
        message(tag::DISCARD, &[rows(1)]),
        message(tag::COMMIT, &[]),
        message(tag::ROLLBACK, &[]),
        message(tag::RESET, &[]),
        message(tag::ROUTE, &[empty(), Value::Null, empty()]),
        message(tag::TELEMETRY, &[Value::Integer(1)]),
        vec![0, 0],
    ];
    prop::sample::select(messages.to_vec())
}

proptest! {
    #[test]
    fn any_bytes(bytes: Vec<u8>, step in 1..50_usize, choices in prop::collection::vec(any::<u8>(), 1..20)) {
        converse(&mut Connection::new(settings()), &bytes, step, &choices);
        converse(&mut greeted(settings(), 4, 4), &bytes, step, &choices);
    }

    #[test]
    fn any_messages_with_some_bytes_changed(
        messages in prop::collection::vec(any_message(), 0..40),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        step in 1..200_usize,
        choices in prop::collection::vec(any::<u8>(), 1..20),
    ) {
        let mut connection = greeted(settings(), 5, 4);
        let hello = [message(tag::HELLO, &[map([])]), message(tag::LOGON, &[map([])])].concat();
        converse(&mut connection, &hello, hello.len(), &[1]);
        prop_assert!(!connection.is_closed());
        let mut bytes = messages.concat();
        for (place, byte) in changes {
            if !bytes.is_empty() {
                let place = place.index(bytes.len());
                bytes[place] = byte;
            }
        }
        converse(&mut connection, &bytes, step, &choices);
    }
}
