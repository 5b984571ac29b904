//! The command line of the server.

use std::{
    collections::BTreeMap,
    env,
    error::Error,
    fmt::Display,
    net::{SocketAddr, TcpListener},
    path::PathBuf,
    process::ExitCode,
    str::FromStr,
};

use kotoba_db_cluster::host::{Config, Event, ReplicaId, Start};

const USAGE: &str = "\
Arguments: ID DIRECTORY START ID=IP:PORT...     (none: run a demo)

  START         bootstrap=1,2,3 or join at the first start, resume at every later one
  ID=IP:PORT    every member, including this one and those that will join
  KV_LOG_BYTES  (environment) bytes of log between compactions; default 16 MiB

Requests, one per line, for example with `nc IP PORT`:

  put KEY VALUE, delete KEY    at the leader; returns the previous value
  get KEY                      at any member; linearizable
  add ID, remove ID            at the leader
  stop                         stops this member

Responses: ok, ok VALUE, redirect LEADER, error REASON";

pub(crate) type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// What a server needs to run one member.
pub(crate) struct Options {
    pub(crate) id: ReplicaId,
    pub(crate) directory: PathBuf,
    pub(crate) start: Start,
    pub(crate) config: Config,
    pub(crate) listener: TcpListener,
    pub(crate) peers: BTreeMap<ReplicaId, SocketAddr>,
    pub(crate) on_event: Box<dyn Fn(Event) + Send>,
}

pub(crate) fn main(serve: fn(Options) -> Result) -> ExitCode {
    let result = match &env::args().skip(1).collect::<Vec<_>>()[..] {
        [] => crate::demo::run(serve),
        [flag] if flag == "--help" || flag == "-h" => {
            println!("{USAGE}");
            Ok(())
        }
        arguments => options(arguments).and_then(serve),
    };
    result.inspect_err(|error| eprintln!("error: {error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

pub(crate) fn config(log_bytes: Option<u64>) -> Config {
    let mut config = Config::new("kv");
    if let Some(bytes) = log_bytes {
        (config.compact_after_bytes, config.retain_bytes, config.segment_bytes) = (bytes, bytes, bytes);
    }
    config
}

fn options(arguments: &[String]) -> Result<Options> {
    let [id, directory, start, members @ ..] = arguments else {
        return Err(format!("too few arguments\n\n{USAGE}").into());
    };
    let member = |id| parse("id", id).map(ReplicaId);
    let id = member(id)?;
    let start = match start.strip_prefix("bootstrap=") {
        Some(voters) => Start::Bootstrap(voters.split(',').map(member).collect::<Result<_>>()?),
        None if start == "join" => Start::Join,
        None if start == "resume" => Start::Resume,
        None => return Err(format!("expected bootstrap=IDS, join or resume, not `{start}`").into()),
    };
    let mut peers = BTreeMap::new();
    for pair in members {
        let (id, address) = pair.split_once('=').ok_or(format!("expected ID=IP:PORT, not `{pair}`"))?;
        peers.insert(member(id)?, parse("address", address)?);
    }
    let own = peers.remove(&id).ok_or(format!("the address of member {} is missing", id.0))?;
    let listener = TcpListener::bind(own).map_err(|error| format!("cannot listen on {own}: {error}"))?;
    let config = config(env::var("KV_LOG_BYTES").ok().map(|text| parse("KV_LOG_BYTES", &text)).transpose()?);
    let on_event = Box::new(|event| eprintln!("{event}"));
    Ok(Options { id, directory: directory.into(), start, config, listener, peers, on_event })
}

fn parse<T: FromStr<Err: Display>>(name: &str, text: &str) -> Result<T> {
    Ok(text.parse().map_err(|error| format!("{name} `{text}`: {error}"))?)
}
