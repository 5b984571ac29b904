//! `LOAD CSV` reads what the operator has allowed, however it was saved, and nothing else.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    os::unix::fs::symlink,
    path::PathBuf,
    process::Command,
    sync::Arc,
};

use flate2::{Compression, write::GzEncoder};
use kotoba_db_cluster::{Parameters, client::Client, query::Value};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned, pki_types::PrivateKeyDer};

use crate::{
    harness::{Cluster, WAIT_TIMEOUT},
    program,
};

const WARES: &str = "id,name\n1,\"Thé, vert\"\n2,\n";
/// Of [`WARES`], after its URL.
const READ: &str = "AS row RETURN row.id + ' ' + coalesce(row.name, 'null')";
const ROWS: &str = "1 Thé, vert|2 null";

/// One node that may read its directory `files`, which has `wares.csv`.
async fn start(command: Command, flags: &[String]) -> (Cluster, Client, PathBuf) {
    let mut cluster = Cluster::prepare(1, 2);
    let files = cluster.path("files");
    fs::create_dir(&files).and_then(|()| fs::write(files.join("wares.csv"), WARES)).unwrap();
    let line = [&cluster.command_line(0), flags, &[format!("--load-csv-dir={}", files.display())]].concat();
    cluster.launch_by(0, command, &line);
    cluster.until_serving().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    (cluster, client, files)
}

/// The strings in a statement's first column with bars between them, or its error.
async fn run(client: &Client, statement: &str) -> Result<String, String> {
    let rows = client.cypher(statement, &Parameters::new()).await.map_err(|error| error.to_string())?.rows;
    let text = |row: &Vec<Value>| {
        if let Value::String(text) = &row[0] { text.to_string() } else { format!("{row:?}") }
    };
    Ok(Vec::from_iter(rows.iter().map(text)).join("|"))
}

async fn load(client: &Client, url: &str) -> Result<String, String> {
    run(client, &format!("LOAD CSV WITH HEADERS FROM '{url}' {READ}")).await
}

#[track_caller]
fn assert_refused(outcome: Result<String, String>, words: &str) {
    let message = outcome.expect_err(words);
    assert!(message.contains(words), "{message}");
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).and_then(|()| encoder.finish()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_csv_reads_a_file_however_it_was_saved_or_names_the_line() {
    let (cluster, client, files) = start(Command::new(program()), &[]).await;
    let saved: [Vec<u8>; 6] = [
        WARES.into(),
        format!("\u{feff}{}\u{1a}", WARES.replace('\n', "\r\n")).into(),
        WARES.replace('\n', "\r").into(),
        format!("\u{feff}{WARES}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        "sep=;\nid; name;\n\n1;Thé, vert;\n;;\n2".into(),
        gzip(WARES.as_bytes()),
    ];
    for bytes in saved {
        fs::write(files.join("a b.csv"), &bytes).unwrap();
        assert_eq!(load(&client, "file:///a%20b.csv").await.as_deref(), Ok(ROWS), "{bytes:?}");
    }
    let wide = Vec::from_iter(WARES.encode_utf16().flat_map(u16::to_be_bytes));
    for (bytes, encoding, words) in [
        (WARES.chars().map(|letter| letter as u8).collect(), "windows-1252", "line 2: the text is not UTF-8"),
        (wide, "utf-16be", "line 1: the text has NUL bytes"),
    ] {
        fs::write(files.join("old.csv"), bytes).unwrap();
        assert_refused(load(&client, "file:///old.csv").await, words);
        assert_refused(load(&client, "file:///old.csv").await, "#encoding=");
        assert_eq!(load(&client, &format!("file:///old.csv#encoding={encoding}")).await.as_deref(), Ok(ROWS));
    }
    assert_refused(load(&client, "file:///wares.csv#encoding=western").await, "there is no encoding");
    let packed = gzip(WARES.as_bytes());
    for (bytes, words) in [
        (
            &b"id;name\n1;Tea\n"[..],
            "'file:///bad.csv': line 1: the header is the one column \"id;name\": add FIELDTERMINATOR ';'",
        ),
        (b"id,name\n1,Tea\n2,\"Rice\n", "line 3: a quotation mark is not closed"),
        (b"id,name\n1,Tea\n2,\xd0\xe8\xf1\xfb\n", "line 3: the text is not UTF-8"),
        (b"Wares\nid,name\n", "line 2 has 2 cells"),
        (b"id,id\n", "\"id\" twice"),
        (b"PK\x03\x04", "ZIP"),
        (&packed[..packed.len() - 9], "gzip data is damaged or cut off"),
    ] {
        fs::write(files.join("bad.csv"), bytes).unwrap();
        assert_refused(load(&client, "file:///bad.csv").await, words);
    }

    fs::write(files.join("plain.tsv"), " a \t\"\"\t\n\n\"b\nc\"\n").unwrap();
    let lists = "LOAD CSV FROM 'file:///plain.tsv' AS row FIELDTERMINATOR '\\t' WITH row WHERE true
        CALL (row) { RETURN toString(linenumber()) AS line }
        RETURN reduce(text = file() + ':' + line, cell IN row | text + '<' + coalesce(cell, 'null') + '>')";
    assert_eq!(
        run(&client, lists).await.unwrap(),
        "file:///plain.tsv:1< a ><><null>|file:///plain.tsv:3<b\nc>"
    );

    fs::write(files.join("wide.csv"), "id,name\n1,Tea, green\n").unwrap();
    let printed =
        cluster.command(&["query", &format!("LOAD CSV WITH HEADERS FROM 'file:///wide.csv' {READ}")]).await;
    assert!(printed.success().stderr.contains("warning: Line 2 of 'file:///wide.csv'"));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_csv_streams_a_file_that_exceeds_the_memory_of_its_statement() {
    let (cluster, client, files) =
        start(Command::new(program()), &["--statement-memory=8MiB".to_owned()]).await;
    let rows = String::from_iter((0..4000).map(|row| format!("{row},{}\n", "x".repeat(8000))));
    fs::write(files.join("large.csv"), rows + "\"").unwrap();
    let batches = "LOAD CSV FROM 'file:///large.csv' AS row
        CALL (row) { WITH row WHERE row[0] ENDS WITH '00' CREATE (:Ware {line: linenumber()}) } IN TRANSACTIONS OF 100 ROWS";
    let refusal = run(&client, batches).await;
    assert_refused(refusal.clone(), "The first 4000 rows are committed");
    assert_refused(refusal, "line 4001");
    let created =
        run(&client, "MATCH (w:Ware) RETURN toString(count(w)) + ' ' + toString(max(w.line))").await;
    assert_eq!(created.as_deref(), Ok("39 3901"));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_csv_stays_in_its_directory_and_has_none_by_default() {
    let (mut cluster, client, files) = start(Command::new(program()), &[]).await;
    let outside = cluster.path("outside.csv");
    fs::write(&outside, WARES).unwrap();
    symlink(&outside, files.join("out.csv")).and_then(|()| symlink("..", files.join("up"))).unwrap();
    symlink("wares.csv", files.join("in.csv")).unwrap();
    assert_eq!(load(&client, "file:///in.csv").await.as_deref(), Ok(ROWS));
    for (url, words) in [
        ("file:///../outside.csv", "cannot have '..'"),
        ("file:///%2e%2e%2foutside.csv", "cannot have '..'"),
        ("file:///out.csv", "leads out of --load-csv-dir"),
        ("file:///up/outside.csv", "leads out of --load-csv-dir"),
        (&format!("file://{}", outside.display()), "no such file"),
        ("file:///", "not a regular file"),
        ("file://wares.csv", "three slashes"),
        ("wares.csv", "begins with file:///"),
    ] {
        assert_refused(load(&client, url).await, words);
    }
    cluster.kill(0);
    cluster.launch(0);
    cluster.until_serving().await;
    assert_refused(
        load(&cluster.client(WAIT_TIMEOUT).await, "file:///wares.csv").await,
        "start it with --load-csv-dir",
    );
    cluster.finish();
}

/// Answers requests until the test's process ends, by what `respond` makes of their paths.
fn serve(
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    respond: impl Fn(&str) -> String + Send + 'static,
) {
    fn answer(
        stream: impl std::io::Read + std::io::Write,
        respond: &dyn Fn(&str) -> String,
    ) -> std::io::Result<()> {
        let (mut stream, mut request) = (BufReader::new(stream), String::new());
        while !request.ends_with("\r\n\r\n") && stream.read_line(&mut request)? > 0 {}
        write!(stream.get_mut(), "HTTP/1.1 {}", respond(request.split(' ').nth(1).unwrap_or_default()))?;
        stream.get_mut().flush()
    }
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // A client that refuses the certificate hangs up.
            let _ = match &tls {
                Some(tls) => answer(
                    StreamOwned::new(ServerConnection::new(Arc::clone(tls)).unwrap(), stream),
                    &respond,
                ),
                None => answer(stream, &respond),
            };
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_csv_downloads_from_allowed_hosts_only_also_after_a_redirect() {
    let listeners = [(); 4].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [plain, secure, untrusted, forbidden] =
        listeners.each_ref().map(|listener| listener.local_addr().unwrap());
    let respond = move |path: &str| match path {
        "/data/wares.csv" => format!("200 OK\r\nContent-Length: {}\r\n\r\n{WARES}", WARES.len()),
        "/data/cut.csv" => format!("200 OK\r\nContent-Length: 999\r\n\r\n{WARES}"),
        "/data/moved" => "302 Found\r\nLocation: wares.csv\r\n\r\n".to_owned(),
        "/backslash" => format!("302 Found\r\nLocation: /\\{forbidden}/data/wares.csv\r\n\r\n"),
        "/loop" => "302 Found\r\nLocation: /loop\r\n\r\n".to_owned(),
        "/plain" => format!("302 Found\r\nLocation: http://{plain}/data/wares.csv\r\n\r\n"),
        "/away" => format!("302 Found\r\nLocation: http://{forbidden}/data/wares.csv\r\n\r\n"),
        _ => "404 Not Found\r\n\r\n".to_owned(),
    };
    let identity = || {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
        let config = ServerConfig::builder_with_provider(kotoba_rpc::net::tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key);
        (Arc::new(config.unwrap()), made.cert.pem())
    };
    let ((trusted, authority), [first, second, third, unvisited]) = (identity(), listeners);
    for (listener, tls) in [(first, None), (second, Some(trusted)), (third, Some(identity().0))] {
        serve(listener, tls, respond);
    }
    let (roots, mut command) = (tempfile::NamedTempFile::new().unwrap(), Command::new(program()));
    fs::write(&roots, authority).unwrap();
    command
        .env("SSL_CERT_FILE", roots.path())
        .env("ALL_PROXY", format!("http://{forbidden}"))
        .env("NO_PROXY", "");
    let (cluster, client, _) =
        start(command, &[format!("--load-csv-hosts={plain},{secure},{untrusted}")]).await;

    for url in
        [format!("http://{plain}/data/moved"), format!("https://{secure}/data/wares.csv#encoding=utf-8")]
    {
        assert_eq!(load(&client, &url).await.as_deref(), Ok(ROWS), "{url}");
    }
    let not_allowed = format!("may not connect to {forbidden}: add that to --load-csv-hosts");
    for (url, words) in [
        (format!("http://{forbidden}/data/wares.csv"), &*not_allowed),
        (format!("http://{plain}/away"), &not_allowed),
        (format!("http://{plain}/backslash"), &not_allowed),
        (format!("http://{forbidden}\\@{plain}/data/wares.csv"), &not_allowed),
        (format!("http://{plain}@{forbidden}/data/wares.csv"), "user and password"),
        (format!("http://{plain}/loop"), "redirects more than"),
        (format!("http://{plain}/missing?signature=secret"), "/missing': the server answers 404"),
        (format!("http://{plain}/data/cut.csv"), "broke off"),
        (format!("https://{secure}/plain"), "from https to http"),
        (format!("https://{untrusted}/data/wares.csv"), "certificate"),
    ] {
        assert_refused(load(&client, &url).await, words);
    }
    unvisited.set_nonblocking(true).unwrap();
    assert!(unvisited.accept().is_err(), "the node has connected to a host that is not allowed");
    cluster.finish();
}
