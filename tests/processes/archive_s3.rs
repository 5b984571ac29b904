//! The archive in a bucket, against a small S3 server on loopback. It demands checksums, as a bucket with Object Lock does.

use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    process::Command,
    sync::{Arc, Mutex, MutexGuard},
    thread,
};

use crate::{
    archive::until,
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    metrics::{scrape, series},
    program,
};

const URL: &str = "s3://bucket/graph";

#[derive(Default)]
struct Bucket {
    objects: BTreeMap<String, Vec<u8>>,
    refuses_deletions: bool,
    /// The next read of a full backup gets no response.
    is_silent_once: bool,
    /// The last request's `Authorization`.
    signature: String,
}

#[derive(Clone)]
struct Server {
    endpoint: String,
    bucket: Arc<Mutex<Bucket>>,
}

impl Server {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server =
            Self { endpoint: format!("http://{}", listener.local_addr().unwrap()), bucket: Arc::default() };
        let serving = server.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let server = serving.clone();
                thread::spawn(move || {
                    let mut stream = BufReader::new(stream);
                    while server.serve(&mut stream).is_some() {}
                });
            }
        });
        server
    }

    fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.lock().unwrap()
    }

    fn full_backups(&self) -> Vec<String> {
        self.bucket().objects.keys().filter(|key| key.ends_with(".full")).cloned().collect()
    }

    /// The program on a machine without certificate authorities. It always has keys, so it asks for no instance's role.
    fn program(&self) -> Command {
        let mut command = Command::new(program());
        command.env_clear().envs([
            ("AWS_ENDPOINT", &*self.endpoint),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", "key"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_METADATA_ENDPOINT", &self.endpoint),
            ("SSL_CERT_FILE", "/dev/null"),
        ]);
        command
    }

    fn start_node(&self, flags: &[&str]) -> Cluster {
        let mut cluster = Cluster::prepare(1, 1);
        let mut line = cluster.command_line(0);
        line.extend(
            ["--archive", URL, "--archive-interval=100ms"].iter().chain(flags).map(ToString::to_string),
        );
        cluster.launch_by(0, self.program(), &line);
        cluster
    }

    /// Serves one request. `None`: the connection has ended.
    fn serve(&self, stream: &mut BufReader<TcpStream>) -> Option<()> {
        let head =
            Vec::from_iter(stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
        let [method, target, _] = Vec::from_iter(head.first()?.split(' '))[..] else { return None };
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let mut body = vec![0; header("content-length").map_or(0, |length| length.parse().unwrap())];
        stream.read_exact(&mut body).ok()?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let (key, mut bucket) = (path.trim_start_matches("/bucket/"), self.bucket());
        header("authorization").unwrap_or_default().clone_into(&mut bucket.signature);
        let (status, body) = match method {
            "PUT" if header("x-amz-checksum-sha256").is_none() => (400, b"InvalidRequest".into()),
            "PUT" => {
                (200, bucket.objects.insert(key.to_owned(), body).map(|_| Vec::new()).unwrap_or_default())
            }
            "DELETE" if bucket.refuses_deletions => (403, b"AccessDenied".into()),
            "DELETE" => (204, bucket.objects.remove(key).map(|_| Vec::new()).unwrap_or_default()),
            _ if query.contains("list-type") => (200, bucket.list(&query.replace("%2F", "/")).into()),
            _ if key.ends_with(".full") && std::mem::take(&mut bucket.is_silent_once) => return Some(()),
            _ => bucket.objects.get(key).map_or((404, Vec::new()), |object| (200, object.clone())),
        };
        drop(bucket);
        let head = format!(
            "HTTP/1.1 {status} X\r\nETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        stream.get_mut().write_all(&[head.as_bytes(), &body].concat()).ok()
    }
}

impl Bucket {
    fn list(&self, query: &str) -> String {
        let value = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        let prefix = value("prefix").unwrap_or_default();
        let listed = self.objects.iter().filter(|(key, _)| Some(key.as_str()) > value("start-after"));
        let mut items = Vec::from_iter(listed.filter_map(|(key, object)| {
            Some(match value("delimiter").and(key.strip_prefix(prefix)?.split_once('/')) {
                Some((folder, _)) => format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"),
                None => format!(
                    "<Contents><Key>{key}</Key><LastModified>2026-01-01T00:00:00Z</LastModified><Size>{}</Size></Contents>",
                    object.len()
                ),
            })
        }));
        items.dedup();
        format!("<ListBucketResult>{}</ListBucketResult>", items.concat())
    }
}

/// A command's standard error, and whether it succeeded.
fn said(command: &mut Command) -> (String, bool) {
    let output = command.output().unwrap();
    (String::from_utf8_lossy(&output.stderr).into_owned(), output.status.success())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_restore_repeats_a_request_that_gets_no_response() {
    let server = Server::start();
    let mut cluster = server.start_node(&[]);
    until("full backup", || !server.full_backups().is_empty()).await;
    assert_eq!(cluster.terminate(0).await, 0);
    server.bucket().is_silent_once = true;
    // The time-out is longer than the retries of a request that fails at once.
    let fetched = said(
        server
            .program()
            .env("AWS_TIMEOUT", "11s")
            .args(["archive", "fetch", URL])
            .arg(cluster.path("backup")),
    );
    assert!(fetched.1 && !server.bucket().is_silent_once, "{}", fetched.0);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_deletions_are_reported_until_an_expiry_succeeds() {
    let server = Server::start();
    server.bucket().refuses_deletions = true;
    let cluster = server.start_node(&["--archive-full-interval=3s", "--archive-keep=1s"]);
    let until_warned = async |wanted: bool| {
        eventually("status", WAIT_TIMEOUT, async || {
            let status = cluster.status().await?;
            let is_warned =
                status.nodes.iter().flat_map(|node| &node.warnings).any(|it| it.contains("s3:DeleteObject"));
            (is_warned == wanted).then_some(()).ok_or_else(String::new)
        })
        .await;
    };
    until_warned(true).await;
    let overdue = || series(&scrape(&cluster.nodes[0].address).1)["kotoba_archive_expiry_overdue_seconds"];
    until("overdue expiry", || overdue() > 0.0).await;
    let oldest = server.full_backups().remove(0);
    server.bucket().refuses_deletions = false;
    until_warned(false).await;
    until("deletion", || !server.full_backups().contains(&oldest)).await;
    cluster.finish();
}

#[test]
fn keys_come_from_a_profile_and_missing_authorities_are_named() {
    let (server, home) = (Server::start(), tempfile::tempdir().unwrap());
    let list = |command: &mut Command| said(command.args(["archive", "list", URL])).0;
    fs::create_dir(home.path().join(".aws")).unwrap();
    let profile = "[backup]\naws_access_key_id = ours\naws_secret_access_key = secret\n";
    fs::write(home.path().join(".aws/credentials"), profile).unwrap();
    let mut command = server.program();
    command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY");
    assert!(list(command.env("HOME", home.path()).env("AWS_PROFILE", "backup")).contains("has no archive"));
    assert!(server.bucket().signature.contains("Credential=ours/"));

    let secure = server.endpoint.replace("http", "https");
    assert!(list(server.program().env("AWS_ENDPOINT", &secure)).contains("CA certificates"));
    assert!(list(server.program().env("AWS_CA_BUNDLE", "/dev/null")).contains("has no certificate"));
}
