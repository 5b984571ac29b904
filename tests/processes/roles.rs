//! Roles at every entry point, the commands that manage users, and what is logged of them.

use std::{fs, net::TcpStream};

use kotoba_db_cluster::{
    ErrorCode, Parameters,
    client::{Client, ClientOptions, Credentials, v1},
    query::Value,
};
use kotoba_db_cluster_proto::v1::transaction_service_client::TransactionServiceClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::tungstenite::{self, Message};
use tonic::{Code, Request};

use crate::{
    backup::restore,
    bolt::{BEGIN, COMMIT, Driver, GREETING, RESET, basic_hello, map, message, text},
    command::{Finished, run},
    harness::{Cluster, WAIT_TIMEOUT, channel, eventually, service},
    http::send,
    load::counter_named,
};

/// Of all users.
const PASSWORD: &str = "open sesame";
const FORBIDDEN: &str = "Neo.ClientError.Security.Forbidden";

/// A cluster with the users `admin`, `editor` and `reader`, who have the roles of their names, and `guest`, who has none.
struct Secured {
    cluster: Cluster,
    bolt: Vec<String>,
}

impl Secured {
    async fn start(nodes: usize) -> Self {
        let mut cluster = Cluster::prepare(nodes, 2);
        (0..nodes).for_each(|node| cluster.launch(node));
        cluster.until_serving().await;
        let bolt = Vec::from_iter(cluster.status().await.unwrap().nodes.into_iter().map(|node| node.bolt));
        // This connection goes on as the first user.
        let mut first = Driver::log_on(&bolt[0], "", "").unwrap();
        for user in ["admin", "editor", "reader", "guest"] {
            let statement =
                format!("CREATE OR REPLACE USER {user} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED");
            first.run(&statement, &[("db", text("system"))]).unwrap();
        }
        first
            .run("GRANT ROLE editor TO editor", &[])
            .and(first.run("GRANT ROLE reader TO reader", &[]))
            .unwrap();
        fs::write(cluster.path("password"), PASSWORD).unwrap();
        Self { cluster, bolt }
    }

    /// At the last node.
    fn driver(&self, user: &str) -> Driver {
        Driver::log_on(self.bolt.last().unwrap(), user, PASSWORD).unwrap()
    }

    async fn client(&self, user: &str) -> Client {
        let options = ClientOptions { deadline: WAIT_TIMEOUT, ..ClientOptions::default() };
        Client::connect_as(self.cluster.addresses(), options, Credentials::new(user, PASSWORD)).await.unwrap()
    }

    /// `FILE` stands for the file with the password.
    async fn command(&self, user: &str, line: &str) -> Finished {
        let file = self.cluster.path("password").display().to_string();
        let line = format!("{line} --user {user} --password-file FILE").replace("FILE", &file);
        self.cluster.command(&Vec::from_iter(line.split(' '))).await
    }
}

fn basic(user: &str) -> String {
    format!("Basic {}", data_encoding::BASE64.encode(format!("{user}:{PASSWORD}").as_bytes()))
}

fn signed<M>(user: &str, message: M) -> Request<M> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", basic(user).parse().unwrap());
    request
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_needs_the_same_role_over_bolt_grpc_and_http() {
    let secured = Secured::start(1).await;
    let users = ["guest", "reader", "editor", "admin"];
    for (statement, lowest) in [
        ("SHOW CURRENT USER", "guest"),
        ("MATCH (n) RETURN count(n)", "reader"),
        ("EXPLAIN CREATE ()", "reader"),
        ("CREATE ()", "editor"),
        ("CALL apoc.create.node(['A'], {})", "editor"),
        ("UNWIND [1] AS x CALL { CREATE () } IN TRANSACTIONS", "editor"),
        ("CREATE INDEX IF NOT EXISTS FOR (n:A) ON n.a", "editor"),
        ("SHOW USERS", "admin"),
        ("GRANT ROLE admin TO admin", "admin"),
        ("PROFILE DROP USER nobody IF EXISTS", "admin"),
        ("ALTER USER guest SET PASSWORD CHANGE NOT REQUIRED", "admin"),
    ] {
        for user in users {
            let is_allowed = users.iter().skip_while(|other| **other != lowest).any(|other| *other == user);
            let bolt =
                secured.driver(user).run(statement, &[]).map(drop).map_err(|told| told.contains(FORBIDDEN));
            assert_eq!(bolt, if is_allowed { Ok(()) } else { Err(true) }, "{user}: {statement}");
            let grpc = secured.client(user).await.cypher(statement, &Parameters::new()).await;
            let expected = (!is_allowed).then_some(ErrorCode::PermissionDenied);
            assert_eq!(grpc.err().map(|error| error.code()), expected, "{user}: {statement}");
            let headers = [
                "Content-Type: application/json",
                "Host: localhost",
                &format!("Authorization: {}", basic(user)),
            ];
            let body = serde_json::json!({ "statement": statement, "writes": true }).to_string();
            let (status, told) = send(&secured.cluster.nodes[0].address, "POST /page/query", &headers, &body);
            assert_eq!(
                told.contains("needs the role"),
                !is_allowed || user == "guest",
                "{user}: {statement}: {told}"
            );
            assert_eq!(status == 200, is_allowed && user != "guest", "{user}: {statement}: {told}");
        }
    }
    let count = secured.client("reader").await.cypher("MATCH (n) RETURN count(n)", &Parameters::new()).await;
    assert_eq!(count.unwrap().rows, [[Value::Integer(3 * 3 * 2)]], "statements, protocols, users");
    secured.cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_cannot_write_over_websocket() {
    let secured = Secured::start(1).await;
    let stream = TcpStream::connect(&secured.bolt[0]).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let (mut socket, _) = tungstenite::client(format!("ws://{}", secured.bolt[0]), stream).unwrap();
    let mut ask = |bytes: Vec<u8>| {
        socket.send(Message::binary(bytes)).unwrap();
        String::from_utf8_lossy(&socket.read().unwrap().into_data()).into_owned()
    };
    ask(GREETING.concat());
    ask(message(0x01, &[basic_hello("reader", PASSWORD)]));
    let told = ask(message(0x10, &[text("CREATE ()"), map(&[]), map(&[])]));
    assert!(told.contains(FORBIDDEN), "{told}");
    secured.cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_need_their_roles() {
    let secured = Secured::start(1).await;
    let graph = run(&["generate", "--nodes=50", "--edges=0"]).await.success().stdout;
    fs::write(secured.cluster.path("password.jsonl"), graph).unwrap();
    for (line, denied, allowed) in [
        ("status", "guest", "reader"),
        ("export", "guest", "reader"),
        ("node create a=1", "reader", "editor"),
        ("node create a=2 --consistency eventual", "reader", "editor"),
        ("import FILE.jsonl", "reader", "editor"),
        ("verify", "editor", "admin"),
        ("backup FILE.backup", "editor", "admin"),
        ("load FILE.backup loaded", "editor", "admin"),
        ("member promote n1", "editor", "admin"),
        ("member add n2 127.0.0.1:1 --no-wait", "editor", "admin"),
        ("user list", "editor", "admin"),
        ("user add new --role reader --new-password-file FILE", "editor", "admin"),
        ("user grant new editor", "new", "admin"),
        ("user revoke new reader", "new", "admin"),
        ("user password guest --new-password-file FILE", "editor", "guest"),
        ("user remove reader", "reader", "admin"),
    ] {
        secured.command(denied, line).await.refused(1, "KDB-0050");
        secured.command(allowed, line).await.success();
    }
    let mut transactions = TransactionServiceClient::new(channel(&secured.cluster.nodes[0].address));
    let between_nodes = transactions.set_register(signed("editor", v1::SetRegisterRequest::default())).await;
    assert_eq!(between_nodes.unwrap_err().code(), Code::PermissionDenied);
    for line in ["user revoke admin admin", "user remove admin --last", "user grant nobody reader"] {
        secured.command("admin", line).await.refused(1, "KDB-0049");
    }
    let expected = serde_json::json!({
        "users": ["admin", "editor", "guest", "new"],
        "roles": { "admin": ["admin"], "editor": ["editor"], "guest": [], "new": ["editor"] },
        "database_roles": { "admin": {}, "editor": {}, "guest": {}, "new": {} },
    });
    assert_eq!(secured.command("admin", "user list --output json").await.json(), expected);

    // The backup has the roles of its time.
    let mut secured = secured;
    secured.cluster.begin_anew();
    restore(&secured.cluster.path("password.backup"), &secured.cluster, 0).await.success();
    secured.cluster.launch(0);
    eventually("restored node", WAIT_TIMEOUT, async || {
        let status = secured.command("reader", "status").await;
        if status.code == 0 { Ok(()) } else { Err(status.stderr) }
    })
    .await;
    secured.command("reader", "node create a=3").await.refused(1, "KDB-0050");
    secured.cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_roles_holds_for_open_connections_at_other_nodes() {
    let secured = Secured::start(3).await;
    let mut admin = Driver::log_on(&secured.bolt[0], "admin", PASSWORD).unwrap();
    let [mut idle, mut writing, mut reading] = ["editor"; 3].map(|user| secured.driver(user));
    writing.ask(BEGIN, &[map(&[])]).and(writing.run("CREATE (:Lost)", &[])).unwrap();
    reading.ask(BEGIN, &[map(&[])]).and(reading.run("MATCH (n) RETURN n", &[])).unwrap();
    let (requests, stream) = mpsc::channel(1);
    let mut node = service(&secured.cluster.nodes[2].address);
    let mut answers =
        node.execute_stream(signed("editor", ReceiverStream::new(stream))).await.unwrap().into_inner();
    let operation = Some(counter_named("kept"));
    requests
        .send(v1::ClientRequest { operation, client_id: "c".into(), request_id: 1, ..Default::default() })
        .await
        .unwrap();
    assert!(answers.message().await.unwrap().unwrap().success);

    admin
        .run("GRANT ROLE reader TO editor", &[])
        .and(admin.run("REVOKE ROLE editor FROM editor", &[]))
        .unwrap();
    assert!(idle.run("CREATE (:Lost)", &[]).unwrap_err().contains(FORBIDDEN));
    assert!(writing.ask(COMMIT, &[]).unwrap_err().contains("AuthorizationExpired"));
    reading.run("MATCH (n) RETURN n", &[]).and(reading.ask(COMMIT, &[])).unwrap();
    assert_eq!(answers.message().await.unwrap_err().code(), Code::Unavailable);
    assert!(
        admin.run("MATCH (n:Lost) RETURN '<' + toString(count(n)) + '>' AS x", &[]).unwrap().contains("<0>")
    );

    admin.run("GRANT ROLE admin TO editor", &[]).unwrap();
    idle.ask(RESET, &[]).and(idle.run("REVOKE ROLE admin FROM editor", &[])).unwrap();
    assert!(idle.run("SHOW USERS", &[]).unwrap_err().contains(FORBIDDEN));
    admin.run("DROP USER editor", &[]).unwrap();
    assert!(reading.run("RETURN 1", &[]).unwrap_err().contains("AuthorizationExpired"));
    secured.cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_admins_see_and_end_the_transactions_of_others() {
    let secured = Secured::start(1).await;
    let mut held = ["editor", "reader"].map(|user| secured.driver(user));
    held.iter_mut().for_each(|driver| drop(driver.ask(BEGIN, &[map(&[])]).unwrap()));
    let (admin, reader) = (secured.client("admin").await, secured.client("reader").await);
    let idle = "SHOW TRANSACTIONS YIELD transactionId AS id, username, protocol WHERE protocol = 'bolt' \
                RETURN id ORDER BY username";
    let ids = admin.cypher(idle, &Parameters::new()).await.unwrap().rows.concat();
    assert_eq!(ids.len(), 2);
    assert_eq!(reader.cypher(idle, &Parameters::new()).await.unwrap().rows.concat(), ids[1..]);
    let parameters = Parameters::from([("ids".into(), Value::List(ids.into()))]);
    let outcomes = reader.cypher("TERMINATE TRANSACTIONS $ids YIELD message", &parameters).await.unwrap();
    let expected =
        ["Transaction not found.", "Transaction terminated."].map(|text| Value::String(text.into()));
    assert_eq!(outcomes.rows.concat(), expected);
    assert_eq!(held.map(|mut driver| driver.ask(COMMIT, &[]).is_ok()), [true, false]);
    secured.cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_users_are_logged_and_passwords_are_never_shown() {
    let secured = Secured::start(1).await;
    let (mut admin, mut own, mut other) =
        (secured.driver("admin"), secured.driver("reader"), secured.driver("reader"));
    let change = |from: &str| format!("ALTER CURRENT USER SET PASSWORD FROM '{from}' TO 'new sesame'");
    let refusal = own.run(&change("wrong sesame"), &[]).unwrap_err();
    assert!(refusal.contains("old password") && !refusal.contains("sesame"), "{refusal}");

    // A statement is listed until its result is taken.
    own.ask(RESET, &[]).and(own.ask(BEGIN, &[map(&[("db", text("system"))])])).unwrap();
    own.ask(0x10, &[text(&change(PASSWORD)), map(&[]), map(&[])]).unwrap();
    let listed =
        admin.run("SHOW TRANSACTIONS YIELD username, currentQuery WHERE username = 'reader'", &[]).unwrap();
    assert!(listed.contains("SET PASSWORD ******") && !listed.contains("sesame"), "{listed}");
    own.ask(0x3F, &[map(&[("n", vec![2])])]).and(own.ask(COMMIT, &[])).and(own.run("RETURN 1", &[])).unwrap();
    assert!(other.run("RETURN 1", &[]).unwrap_err().contains("AuthorizationExpired"));
    for (user, password) in [("reader", PASSWORD), ("new sesame", "reader")] {
        assert!(Driver::log_on(&secured.bolt[0], user, password).unwrap_err().contains("Unauthorized"));
    }
    Driver::log_on(&secured.bolt[0], "reader", "new sesame").unwrap().run("CREATE ()", &[]).unwrap_err();
    secured.client("admin").await.remove_user("guest").await.unwrap();
    assert!(admin.run("DROP USER admin", &[]).unwrap_err().contains("cannot drop or replace itself"));

    let log = secured.cluster.log_of(0);
    for line in [
        r#"user added user="editor" roles="" by="admin""#,
        r#"roles changed user="editor" roles="editor" by="admin""#,
        r#"password changed user="reader" by="reader""#,
        r#"logon failed: wrong password user="reader" from=127.0.0.1:"#,
        "logon failed: unknown user from=",
        r#"permission denied user="reader""#,
        r#"user removed user="guest" by="admin""#,
    ] {
        assert!(log.contains(line), "{line}");
    }
    assert!(!log.contains("sesame") && !log.contains("argon2"));
    secured.cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roles_are_what_the_commands_print() {
    let secured = Secured::start(1).await;
    let mut admin = secured.driver("admin");
    admin.ask(BEGIN, &[map(&[("db", text("system"))])]).unwrap();
    for statement in [
        "CREATE DATABASE shop",
        "CREATE USER app IF NOT EXISTS SET PASSWORD 'open sesame'",
        "GRANT ROLE editor ON DATABASE shop TO app",
    ] {
        assert!(admin.run(statement, &[]).unwrap().contains("contains-system-updates"), "{statement}");
    }
    assert!(
        admin
            .run("SHOW USER app PRIVILEGES YIELD graph RETURN DISTINCT graph", &[])
            .unwrap()
            .contains("shop")
    );
    admin.ask(COMMIT, &[]).unwrap();
    let read = |user, database| secured.driver(user).run("MATCH (n) RETURN n", &[("db", text(database))]);
    read("app", "shop").unwrap();
    let refusal = read("app", "").unwrap_err();
    assert!(refusal.contains("no role in the database neo4j (it is editor of shop"), "{refusal}");

    secured.command("admin", "user add agent --new-password-file FILE").await.success();
    secured.command("admin", "user add second --role admin --new-password-file FILE").await.success();
    let listed = secured.command("second", "user list").await.success().stdout;
    assert!(listed.contains("agent   -\n") && listed.contains("app     editor of shop\n"), "{listed}");

    // These would leave the user its access.
    for line in ["user revoke app reader", "user revoke reader reader --database shop"] {
        secured.command("admin", line).await.refused(1, "KDB-0049");
    }
    let revoked = secured.command("admin", "user revoke app editor").await.success();
    assert!(revoked.stderr.contains("Roles left: none"), "{revoked:?}");
    assert!(read("app", "shop").unwrap_err().contains("DatabaseNotFound"));
    secured.cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_graphs_outlast_a_change_of_password_and_not_their_user() {
    let secured = Secured::start(1).await;
    let mut admin = secured.driver("admin");
    let has_graph = |user| {
        secured.driver(user).run("CALL gds.graph.list() YIELD graphName", &[]).unwrap().contains("bids")
    };
    admin.run("CREATE ()", &[]).unwrap();
    let create = "USER reader SET PASSWORD 'open sesame'";
    for replacement in [format!("DROP USER reader; CREATE {create}"), format!("CREATE OR REPLACE {create}")] {
        secured.driver("reader").run("CALL gds.graph.project('bids', '*', '*')", &[]).unwrap();
        admin.run(&format!("ALTER {create}"), &[]).unwrap();
        assert!(has_graph("reader"));
        for statement in replacement.split(';').chain(["GRANT ROLE reader TO reader"]) {
            admin.run(statement, &[]).unwrap();
        }
        assert!(!has_graph("reader") && !has_graph("admin"), "{replacement}");
    }
    secured.cluster.finish();
}
