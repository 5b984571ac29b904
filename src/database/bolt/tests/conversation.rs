//! Scripted exchanges between a client, the connection and the embedder.

use std::{sync::Arc, time::Duration};

use kotoba_query::{Counters, Description, Kind, Map, Position, Summary, Value};

use super::{map, message, sent, settings, text};
use crate::{tag, *};

/// A connection that has agreed on a version.
pub(super) fn greeted(settings: Settings, major: u8, minor: u8) -> Connection {
    let mut connection = Connection::new(settings);
    let mut handshake = vec![0x60, 0x60, 0xB0, 0x17, 0, 0, minor, major];
    handshake.resize(20, 0);
    connection.receive(&handshake).unwrap();
    assert_eq!(*connection.take_output(), [0, 0, minor, major]);
    connection
}

/// A connection that has logged on.
fn ready() -> Connection {
    let mut connection = greeted(settings(), 5, 4);
    send(&mut connection, &[(tag::HELLO, &[map([])]), (tag::LOGON, &[map([])])]);
    assert_eq!(connection.poll_request(), Some(Request::LogOn(Credentials::None)));
    connection.success(Success::Done);
    assert_eq!(connection.poll_request(), None);
    assert_eq!(
        sent(&mut connection),
        ["SUCCESS {connection_id: c, hints: {}, server: Neo4j/5.4}", "SUCCESS {}"]
    );
    connection
}

fn send(connection: &mut Connection, messages: &[(u8, &[Value])]) {
    let bytes: Vec<u8> = messages.iter().flat_map(|(tag, fields)| message(*tag, fields)).collect();
    connection.receive(&bytes).unwrap();
}

fn run(statement: &str) -> [Value; 3] {
    [text(statement), map([]), map([])]
}

fn open() -> Success<'static> {
    Success::Open { columns: &[], took: Duration::from_millis(2) }
}

/// The summary of a read-only statement.
pub(super) fn read() -> Summary {
    Summary { kind: Kind::Read, counters: Counters::default(), plan: None }
}

pub(super) fn end(summary: &Summary) -> Success<'_> {
    Success::End {
        summary,
        took: Duration::from_millis(4),
        database: "d",
        bookmark: Some("b"),
        notifications: &[],
    }
}

fn fail(connection: &mut Connection) {
    connection.failure("Neo.TransientError.Transaction.Outdated", "again");
}

#[track_caller]
fn expect_run(connection: &mut Connection, expected: &str) -> Run {
    match connection.poll_request() {
        Some(Request::Run(run)) if *run.statement == *expected => run,
        other => panic!("{other:?}"),
    }
}

const NONE: [Value; 0] = [];

#[test]
fn run_and_pull_can_be_pipelined() {
    let mut connection = ready();
    let extra = map([("mode", text("r")), ("db", text("d")), ("tx_timeout", Value::Float(1500.0))]);
    let fields = [text("RETURN $n"), map([("n", Value::Integer(1))]), extra];
    send(&mut connection, &[(tag::RUN, &fields), (tag::PULL, &[map([("n", Value::Integer(2))])])]);
    let run = expect_run(&mut connection, "RETURN $n");
    assert_eq!(run.parameters, Map::from([("n".into(), Value::Integer(1))]));
    let options = run.auto_commit.expect("a transaction by itself");
    assert_eq!((options.access, options.database.as_deref()), (Access::Read, Some("d")));
    assert_eq!(options.timeout, Some(Duration::from_millis(1500)));
    assert_eq!(connection.poll_request(), None, "the first one is not answered");
    connection.success(Success::Open { columns: &["n".into()], took: Duration::from_millis(2) });
    let fetch = Fetch { result: run.result, rows_max: Some(2) };
    assert_eq!(connection.poll_request(), Some(Request::Pull(fetch)));
    connection.record(&[Value::Integer(1)]);
    connection.record(&[Value::Null]);
    connection.success(Success::More);
    assert_eq!(
        sent(&mut connection),
        ["SUCCESS {fields: [n], t_first: 2}", "RECORD [1]", "RECORD [null]", "SUCCESS {has_more: true}"]
    );
    send(&mut connection, &[(tag::DISCARD, &[map([("n", Value::Integer(-1))])])]);
    assert_eq!(connection.poll_request(), Some(Request::Discard(Fetch { rows_max: None, ..fetch })));
    let counters = Counters { nodes_created: 3, ..Counters::default() };
    connection.success(end(&Summary { kind: Kind::ReadWrite, counters, plan: None }));
    let stats = "stats: {contains-updates: true, nodes-created: 3}";
    assert_eq!(
        sent(&mut connection),
        [format!("SUCCESS {{bookmark: b, db: d, {stats}, t_last: 4, type: rw}}")]
    );
}

#[test]
fn a_transaction_has_several_results() {
    let mut connection = ready();
    let pull = |result: i64| [map([("n", Value::Integer(1)), ("qid", Value::Integer(result))])];
    send(&mut connection, &[(tag::BEGIN, &[map([("bookmarks", Value::List(Arc::new(vec![text("b")])))])])]);
    let options = TransactionOptions { bookmarks: vec!["b".into()], ..TransactionOptions::default() };
    assert_eq!(connection.poll_request(), Some(Request::Begin(options)));
    connection.success(Success::Done);
    for (number, statement) in [(0, "A"), (1, "B")] {
        send(&mut connection, &[(tag::RUN, &run(statement))]);
        let run = expect_run(&mut connection, statement);
        assert_eq!((run.result, run.auto_commit), (ResultId(number), None));
        connection.success(open());
    }
    let expected = ["SUCCESS {}", "SUCCESS {fields: [], qid: 0, t_first: 2}"];
    assert_eq!(sent(&mut connection)[..2], expected);
    for (asked, expected) in [(0, 0), (-1, 1), (0, 0)] {
        send(&mut connection, &[(tag::PULL, &pull(asked))]);
        let expected = Fetch { result: ResultId(expected), rows_max: Some(1) };
        assert_eq!(connection.poll_request(), Some(Request::Pull(expected)));
        connection.success(Success::More);
    }
    send(&mut connection, &[(tag::PULL, &pull(0)), (tag::COMMIT, &NONE)]);
    assert!(matches!(connection.poll_request(), Some(Request::Pull(_))));
    connection.success(end(&read()));
    assert_eq!(connection.poll_request(), Some(Request::Commit));
    connection.success(Success::Committed { bookmark: Some("c") });
    assert_eq!(sent(&mut connection).last().unwrap(), "SUCCESS {bookmark: c}");
    send(&mut connection, &[(tag::PULL, &pull(0))]);
    assert_eq!(connection.poll_request(), None);
    let expected = "PULL cannot come now: no result and no transaction is open.";
    assert_eq!(
        sent(&mut connection),
        [format!("FAILURE {{code: Neo.ClientError.Request.Invalid, message: {expected}}}")]
    );
}

#[test]
fn all_is_ignored_from_a_failure_to_the_reset() {
    let mut connection = ready();
    send(&mut connection, &[(tag::BEGIN, &[map([])]), (tag::RUN, &run("A")), (tag::PULL, &[map([])])]);
    assert!(matches!(connection.poll_request(), Some(Request::Begin(_))));
    connection.success(Success::Done);
    expect_run(&mut connection, "A");
    fail(&mut connection);
    assert_eq!(connection.poll_request(), None);
    let failed = "FAILURE {code: Neo.TransientError.Transaction.Outdated, message: again}";
    assert_eq!(sent(&mut connection), ["SUCCESS {}", failed, "IGNORED"]);
    send(&mut connection, &[(tag::COMMIT, &NONE), (tag::RESET, &NONE), (tag::RUN, &run("B"))]);
    assert_eq!(connection.poll_request(), Some(Request::Reset));
    connection.success(Success::Done);
    expect_run(&mut connection, "B");
    assert_eq!(sent(&mut connection), ["IGNORED", "SUCCESS {}"]);
}

#[test]
fn a_reset_interrupts_the_pending_request() {
    let mut connection = ready();
    send(&mut connection, &[(tag::RUN, &run("A")), (tag::PULL, &[map([])])]);
    expect_run(&mut connection, "A");
    connection.success(open());
    assert!(matches!(connection.poll_request(), Some(Request::Pull(_))));
    connection.record(&[]);
    let more: [(u8, &[Value]); 5] = [
        (tag::RUN, &run("B")),
        (tag::RESET, &NONE),
        (tag::RUN, &run("C")),
        (tag::RESET, &NONE),
        (tag::RUN, &run("D")),
    ];
    send(&mut connection, &more);
    assert_eq!(connection.poll_request(), Some(Request::Reset), "one for both");
    assert_eq!(sent(&mut connection)[1..], ["RECORD []", "IGNORED", "IGNORED", "SUCCESS {}", "IGNORED"]);
    assert_eq!(connection.poll_request(), None, "the last RESET is not answered");
    send(&mut connection, &[(tag::RESET, &NONE)]);
    assert_eq!(connection.poll_request(), None, "resetting goes on");
    connection.success(Success::Done);
    assert_eq!(connection.poll_request(), Some(Request::Reset));
    connection.success(Success::Done);
    assert_eq!(sent(&mut connection), ["SUCCESS {}", "IGNORED", "SUCCESS {}"]);
}

#[test]
fn rows_may_be_discarded_that_a_reset_has_discarded() {
    let mut connection = ready();
    send(&mut connection, &[(tag::RESET, &NONE), (tag::DISCARD, &[map([])]), (tag::RUN, &run("A"))]);
    assert_eq!(connection.poll_request(), Some(Request::Reset));
    connection.success(Success::Done);
    expect_run(&mut connection, "A");
    assert_eq!(sent(&mut connection), ["SUCCESS {}", "SUCCESS {}"]);
}

#[test]
fn a_reset_does_not_overtake_a_log_on() {
    let mut connection = ready();
    let basic =
        |user| [map([("scheme", text("basic")), ("principal", text(user)), ("credentials", text("p"))])];
    send(
        &mut connection,
        &[(tag::LOGOFF, &NONE), (tag::LOGON, &basic("u")), (tag::RESET, &NONE), (tag::RUN, &run("A"))],
    );
    let expected = Credentials::Basic { user: "u".into(), password: "p".into() };
    assert_eq!(connection.poll_request(), Some(Request::LogOn(expected)));
    assert_eq!(connection.poll_request(), None);
    connection.success(Success::Done);
    assert_eq!(connection.poll_request(), Some(Request::Reset));
    connection.success(Success::Done);
    expect_run(&mut connection, "A");
}

#[test]
fn who_cannot_log_on_is_out() {
    let mut connection = greeted(settings(), 5, 4);
    send(&mut connection, &[(tag::HELLO, &[map([])]), (tag::LOGON, &[map([])]), (tag::RUN, &run("A"))]);
    assert!(matches!(connection.poll_request(), Some(Request::LogOn(_))));
    fail(&mut connection);
    assert_eq!(connection.poll_request(), None);
    assert!(connection.is_closed());
    assert_eq!(sent(&mut connection).len(), 2);
    for first in [tag::RUN, tag::RESET, tag::LOGON, tag::BEGIN, 0x33] {
        let mut connection = greeted(settings(), 5, 4);
        send(&mut connection, &[(first, &run("A")), (tag::HELLO, &[map([])])]);
        assert_eq!(connection.poll_request(), None);
        assert!(connection.is_closed());
        assert_eq!(sent(&mut connection).len(), 1, "{first:#04X}");
    }
}

#[test]
fn up_to_5_0_the_first_message_has_the_credentials() {
    let hello = map([
        ("user_agent", text("a/1")),
        ("scheme", text("basic")),
        ("principal", text("u")),
        ("credentials", text("p")),
        ("patch_bolt", Value::List(Arc::new(vec![text("utc")]))),
        ("routing", map([("address", text("h:1"))])),
    ]);
    let cases = [
        (4, 4, "SUCCESS {connection_id: c, hints: {}, patch_bolt: [utc], server: Neo4j/5.4}"),
        (5, 0, "SUCCESS {connection_id: c, hints: {}, server: Neo4j/5.4}"),
    ];
    for (major, minor, expected) in cases {
        let mut connection = greeted(settings(), major, minor);
        send(&mut connection, &[(tag::HELLO, std::slice::from_ref(&hello))]);
        let credentials = Credentials::Basic { user: "u".into(), password: "p".into() };
        assert_eq!(connection.poll_request(), Some(Request::LogOn(credentials)));
        assert_eq!(connection.client().user_agent.as_deref(), Some("a/1"));
        assert!(connection.client().is_routed);
        connection.success(Success::Done);
        assert_eq!(sent(&mut connection), [expected]);
        send(&mut connection, &[(tag::LOGOFF, &NONE)]);
        assert_eq!(connection.poll_request(), None);
        let expected = format!("message: Bolt {major}.{minor} has no message 0x6B.}}");
        assert!(sent(&mut connection)[0].ends_with(&expected));
    }
}

#[test]
fn a_routing_table_lists_all_nodes() {
    let mut connection = ready();
    let context = map([("address", text("h:1")), ("policy", text("near"))]);
    send(&mut connection, &[(tag::ROUTE, &[context, Value::List(Arc::default()), map([("db", text("d"))])])]);
    let Some(Request::Route(route)) = connection.poll_request() else { panic!("ROUTE") };
    assert_eq!((route.address.as_deref(), route.database.as_deref()), (Some("h:1"), Some("d")));
    assert_eq!(route.context, Map::from([("policy".into(), text("near"))]));
    let nodes: Vec<Arc<str>> = vec!["h:1".into(), "i:1".into()];
    let table = RoutingTable {
        lifetime: Duration::from_secs(9),
        database: "d".into(),
        routers: nodes.clone(),
        readers: nodes,
        writers: vec!["h:1".into()],
    };
    connection.success(Success::Route(&table));
    let servers = "{addresses: [h:1, i:1], role: ROUTE}, {addresses: [h:1, i:1], role: READ}, {addresses: [h:1], role: WRITE}";
    assert_eq!(sent(&mut connection), [format!("SUCCESS {{rt: {{db: d, servers: [{servers}], ttl: 9}}}}")]);
}

#[test]
fn the_memory_of_a_connection_is_bounded() {
    let long = text(&"x".repeat(100));
    let limits = Limits {
        message_bytes_max: 90,
        unauthenticated_bytes_max: 60,
        waiting_max: 2,
        value_bytes_max: 10_000,
        depth_max: 3,
        results_max: 1,
    };
    let mut connection = greeted(Settings { limits, ..settings() }, 5, 4);
    send(&mut connection, &[(tag::HELLO, &[map([("user_agent", text(&"x".repeat(70)))])])]);
    assert_eq!(connection.poll_request(), None);
    assert!(connection.is_closed(), "a stranger may say less");

    let mut connection = greeted(Settings { limits, ..settings() }, 5, 4);
    send(&mut connection, &[(tag::HELLO, &[Value::Map(Arc::default())]), (tag::LOGON, &[map([])])]);
    assert!(!connection.has_room());
    assert!(matches!(connection.poll_request(), Some(Request::LogOn(_))));
    connection.success(Success::Done);
    assert!(connection.has_room());
    sent(&mut connection);
    let parameters = map([("x", long)]);
    let deep = map([("x", map([("x", map([("x", map([]))]))]))]);
    let large = Value::List(Arc::new(vec![map([("x", Value::Null)]); 15]));
    for (parameters, expected) in
        [(parameters, "is longer than"), (deep, "too deeply"), (large, "too much memory")]
    {
        send(&mut connection, &[(tag::RUN, &[text("A"), map([("x", parameters)]), map([])])]);
        assert_eq!(connection.poll_request(), None);
        let [failure] = sent(&mut connection).try_into().unwrap();
        assert!(failure.contains(expected), "{failure}");
        send(&mut connection, &[(tag::RESET, &NONE)]);
        assert_eq!(connection.poll_request(), Some(Request::Reset));
        connection.success(Success::Done);
        sent(&mut connection);
    }
}

#[test]
fn results_that_nobody_reads_are_bounded() {
    let limits = Limits { results_max: 1, ..Limits::default() };
    let mut connection = greeted(Settings { limits, ..settings() }, 5, 4);
    let messages: [(u8, &[Value]); 5] = [
        (tag::HELLO, &[map([])]),
        (tag::LOGON, &[map([])]),
        (tag::BEGIN, &[map([])]),
        (tag::RUN, &run("A")),
        (tag::RUN, &run("B")),
    ];
    send(&mut connection, &messages);
    for success in [Success::Done, Success::Done, open()] {
        assert!(connection.poll_request().is_some());
        connection.success(success);
    }
    assert_eq!(connection.poll_request(), None);
    assert!(sent(&mut connection).last().unwrap().contains("Too many results"));
}

#[test]
fn a_plan_is_a_tree_with_the_last_operator_on_top() {
    let operator = |operator, depth| Description {
        operator,
        details: "..".to_owned(),
        depth,
        rows: Some(3),
        hits: Some(4),
    };
    let plan =
        vec![operator("Scan", 0), operator("Apply", 0), operator("Expand", 1), operator("Projection", 0)];
    let mut connection = ready();
    send(&mut connection, &[(tag::RUN, &run("PROFILE A")), (tag::PULL, &[map([])])]);
    expect_run(&mut connection, "PROFILE A");
    connection.success(open());
    connection.poll_request();
    connection.success(end(&Summary { plan: Some(plan), ..read() }));
    let node = |operator: &str, children: &str| {
        let counts = "args: {DbHits: 4, Details: .., Rows: 3}";
        let more = format!("dbHits: 4, identifiers: [], operatorType: {operator}, rows: 3");
        format!("{{{counts}, children: [{children}], {more}}}")
    };
    let inside = [node("Expand", ""), node("Scan", "")].join(", ");
    let expected = format!("profile: {}", node("Projection", &node("Apply", &inside)));
    let sent = sent(&mut connection);
    assert!(sent[1].contains(&expected), "{}\n{expected}", sent[1]);
}

#[test]
fn notifications_carry_their_position() {
    let mut connection = ready();
    send(&mut connection, &[(tag::RUN, &run("A")), (tag::DISCARD, &[map([])])]);
    expect_run(&mut connection, "A");
    connection.success(open());
    connection.poll_request();
    let notification = Notification {
        code: "c".into(),
        title: "t".into(),
        description: "d".into(),
        severity: Severity::Warning,
        category: "g".into(),
        position: Some(Position { offset: 1, line: 2, column: 3 }),
    };
    let summary = read();
    let Success::End { took, database, bookmark, .. } = end(&summary) else { unreachable!() };
    let notifications = &[notification];
    connection.success(Success::End { summary: &summary, took, database, bookmark, notifications });
    let position = "position: {column: 3, line: 2, offset: 1}";
    let expected =
        format!("[{{category: g, code: c, description: d, {position}, severity: WARNING, title: t}}]");
    assert!(sent(&mut connection)[1].contains(&expected));
}

#[test]
fn goodbye_ends_it() {
    let mut connection = ready();
    connection.keep_alive();
    assert_eq!(*connection.take_output(), [0, 0]);
    send(&mut connection, &[(tag::TELEMETRY, &[Value::Integer(1)]), (tag::GOODBYE, &NONE)]);
    assert_eq!(connection.poll_request(), None);
    assert!(connection.is_closed());
    assert_eq!(sent(&mut connection), ["SUCCESS {}"]);
    connection.receive(&message(tag::RESET, &NONE)).unwrap();
    assert_eq!(connection.poll_request(), None);
}

#[test]
fn telemetry_needs_a_known_api_and_no_open_transaction() {
    let mut connection = ready();
    send(&mut connection, &[(tag::TELEMETRY, &[Value::Integer(4)])]);
    assert_eq!(connection.poll_request(), None);
    assert!(sent(&mut connection)[0].contains("from 0 to 3"));
    let mut connection = ready();
    send(
        &mut connection,
        &[(tag::BEGIN, &[Value::Map(std::sync::Arc::default())]), (tag::TELEMETRY, &[Value::Integer(1)])],
    );
    assert!(connection.poll_request().is_some());
    connection.success(Success::Done);
    assert_eq!(connection.poll_request(), None);
    assert!(sent(&mut connection)[1].contains("TELEMETRY cannot come now"));
}

#[test]
fn a_refused_message_is_skipped_and_the_connection_lives_on() {
    let (mut connection, bytes) = (ready(), message(tag::TELEMETRY, &[Value::Integer(1)]));
    connection.receive(&bytes[..4]).unwrap();
    assert_eq!((connection.input_bytes(), connection.waiting_bytes()), (2, 0));
    connection.refuse_message(kotoba_query::Failure { code: "code", message: "no memory".into() });
    connection.receive(&bytes[4..]).unwrap();
    assert_eq!((connection.input_bytes(), connection.poll_request()), (0, None));
    assert_eq!(sent(&mut connection), ["FAILURE {code: code, message: no memory}"]);
    send(&mut connection, &[(tag::RESET, &NONE)]);
    assert_eq!(connection.poll_request(), Some(Request::Reset));
}
