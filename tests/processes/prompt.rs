//! The prompt of `query`, on a pseudo-terminal.

use std::{
    fs::{self, File},
    io::{ErrorKind, Read as _, Write as _},
    path::Path,
    process::Command,
};

use rustix::{
    fs::{Mode, OFlags},
    pty::{self, OpenptFlags},
};
use serde_json::json;

use crate::{
    command::{Killed, without_settings},
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    imports::{rows, start},
    program,
};

struct Terminal {
    device: File,
    unread: Vec<u8>,
    prompt: Killed,
}

impl Terminal {
    async fn open(cluster: &Cluster, home: &Path) -> Self {
        let device = pty::openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        rustix::io::fcntl_setfd(&device, rustix::io::FdFlags::CLOEXEC).unwrap();
        pty::grantpt(&device).and_then(|()| pty::unlockpt(&device)).unwrap();
        rustix::fs::fcntl_setfl(&device, OFlags::NONBLOCK).unwrap();
        let (name, flags) =
            (pty::ptsname(&device, []).unwrap(), OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC);
        let side = || File::from(rustix::fs::open(&*name, flags, Mode::empty()).unwrap());
        let mut command = Command::new(program());
        without_settings(&mut command);
        command
            .args(["query", "--endpoints", &cluster.nodes[0].address])
            .env("HOME", home)
            .env("TERM", "xterm");
        let prompt = Killed(command.stdin(side()).stdout(side()).stderr(side()).spawn().unwrap());
        let mut terminal = Self { device: device.into(), unread: Vec::new(), prompt };
        terminal.until("Statements end with a semicolon").await;
        terminal
    }

    /// Returns what was printed up to this text.
    async fn until(&mut self, text: &str) -> String {
        let end = eventually(text, WAIT_TIMEOUT, async || {
            let read = self.device.read_to_end(&mut self.unread);
            let found = self.unread.windows(text.len()).position(|window| window == text.as_bytes());
            let is_open = read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
            assert!(found.is_some() || is_open, "the prompt has ended: {}", self.unread.escape_ascii());
            found.ok_or_else(|| self.unread.escape_ascii().to_string())
        });
        let end = end.await + text.len();
        String::from_utf8(self.unread.drain(..end).collect()).unwrap()
    }

    /// Waits for this prompt, types all keys at once, and waits for the answer.
    async fn send(&mut self, prompt: &str, keys: &str, answer: &str) -> String {
        self.until(prompt).await;
        self.device.write_all(keys.as_bytes()).unwrap();
        self.until(answer).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_line_is_lost_and_only_a_failed_statement_aborts_a_transaction() {
    let cluster = start().await;
    let mut terminal = Terminal::open(&cluster, &cluster.path("")).await;
    let pasted = "UNWIND [1, 2, 3] AS i CREATE (:D {i: i});\rMATCH (d:D)\rWHERE d.i = 1\rDELETE d;\r";
    terminal.send("kotoba> ", pasted, "nodes deleted: 1 ").await;

    terminal.send("kotoba> ", ":begin\rCREATE (:D {i: 4});\r", "nodes created: 1").await;
    let refused = terminal.send("kotoba# ", ":comit\r", "and :exit\r\n").await;
    assert!(!refused.contains("--help"), "{refused}");
    terminal.send("kotoba# ", ":commit\r:begin\rCREATE (:D {i: 5});\rRETURN 1 / 0;\r", "is aborted").await;
    terminal.send("kotoba# ", "CREATE (:D {i: 6});\r", "this statement was not run").await;
    terminal.send("kotoba# ", ":rollback\r:param 0 => 6 + 1\r:param\r", ":param `0` => 7").await;

    fs::write(cluster.path("more.cypher"), "CREATE (:D {i: $0});").unwrap();
    terminal.send("kotoba> ", ":source ~/more.cypher\r", "nodes created: 1").await;
    terminal.send("kotoba> ", "CALL db.lab\t);\r", "1 row").await;
    terminal
        .send("kotoba> ", ":begin\rMATCH (d:D) DELETE d;\rexit\r", "The open transaction is rolled back")
        .await;
    assert!(terminal.prompt.0.wait().unwrap().success());
    assert_eq!(rows(&cluster, "MATCH (d:D) RETURN d.i ORDER BY d.i").await, json!([[2], [3], [4], [7]]));

    let shown =
        cluster.command(&["query", "-p", "x => 1 + 1", "RETURN point({x: $x, y: 3}) AS p"]).await.success();
    assert!(shown.stdout.contains("point({") && shown.stdout.contains("x: 2.0"), "{shown:?}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prompts_share_a_history_and_say_when_it_cannot_be_saved() {
    let cluster = start().await;
    let home = cluster.path("");
    let mut terminals = [Terminal::open(&cluster, &home).await, Terminal::open(&cluster, &home).await];
    for (terminal, keys) in terminals.iter_mut().zip(["RETURN 'one';\r", "RETURN 'two';\r"]) {
        terminal.send("kotoba> ", keys, "1 row").await;
    }
    let listed =
        Terminal::open(&cluster, &home).await.send("kotoba> ", ":history\r", "2  RETURN 'two';").await;
    assert!(listed.contains("1  RETURN 'one';"), "{listed}");

    let mut homeless = Terminal::open(&cluster, &cluster.path("missing")).await;
    let first = homeless.send("kotoba> ", "RETURN 1;\r", "1 row").await;
    let second = homeless.send("kotoba> ", "RETURN 2;\r", "1 row").await;
    assert!(first.contains("history is not saved") && !second.contains("history"), "{first}{second}");
    cluster.finish();
}
