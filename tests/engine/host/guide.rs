//! The code of `docs/engine/embedding.md` and `docs/engine/host.md`, on real files and threads.
#![allow(clippy::disallowed_methods, clippy::print_stderr, reason = "an application has threads and a clock")]

use std::{
    error::Error,
    path::Path,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use kotoba_db_cluster::{host::*, service::Settings};

const PAGES: &str = concat!(
    include_str!("../../../docs/engine/embedding.md"),
    include_str!("../../../docs/engine/applications.md"),
    include_str!("../../../docs/engine/host.md")
);

#[derive(Clone, Debug, Default)]
struct Lines(Vec<Bytes>);

impl StateMachine for Lines {
    type Query = usize;
    type Reply = Option<Bytes>;
    type Snapshot = Self;

    fn apply(&mut self, _: Position, command: &Bytes) -> Option<Bytes> {
        self.0.push(Bytes::copy_from_slice(command));
        None
    }

    fn query(&self, line: &usize) -> Option<Bytes> {
        self.0.get(*line).cloned()
    }

    fn snapshot(&self) -> Self {
        self.clone()
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        self.0.clear();
        while snapshot.remaining() > 0 {
            self.0.push(snapshot.record()?.into());
        }
        Ok(())
    }
}

impl Snapshot for Lines {
    fn write(self, out: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError> {
        Ok(self.0.iter().try_for_each(|line| out.put_record(line))?)
    }
}

type Outcome = Result<Response<Option<Bytes>>, RequestError>;

enum Input {
    Packet(Vec<u8>),
    Append(Vec<u8>, mpsc::Sender<Outcome>),
    Read(usize, mpsc::Sender<Outcome>),
    Done(Completion<Lines>),
}

fn serve(
    (id, start, path): (ReplicaId, Start, &Path),
    (inbox, inputs): (mpsc::Sender<Input>, mpsc::Receiver<Input>),
    send: impl Fn(ReplicaId, Vec<u8>),
) -> Result<(), Box<dyn Error>> {
    let (clock, config, disks) = (Instant::now(), Config::new("lines"), Disks::directory(path)?);
    let (mut member, storage) = Member::open(config, id, start, Lines::default(), disks, clock.elapsed())?;
    let storage = storage.shared();
    loop {
        let first = inputs.recv_timeout(member.timeout(clock.elapsed())).ok();
        for input in first.into_iter().chain(inputs.try_iter().take(1000)) {
            match input {
                Input::Packet(packet) => _ = member.receive(packet).inspect_err(|error| eprintln!("{error}")),
                Input::Append(line, reply) => member.propose(line, reply),
                Input::Read(line, reply) => member.read(line, reply),
                Input::Done(completion) => member.complete(completion),
            }
        }
        while let Some(action) = member.poll(clock.elapsed())? {
            match action {
                Action::Send { to, packet } => send(to, packet),
                Action::Task(task) => {
                    let (storage, inbox) = (storage.clone(), inbox.clone());
                    thread::spawn(move || inbox.send(Input::Done(storage.run(task))).ok());
                }
                Action::Reply { tag, result } => _ = tag.send(result),
                Action::Reconfigured { .. } => {}
                Action::Event(event) => eprintln!("{event}"),
            }
        }
    }
}

fn recover(old: &Settings, new: &Settings, from: &Path, to: &Path) -> Result<(), Box<dyn Error>> {
    let mut survivor = Survivor::open(&old.host, PeerId(old.id.0), Disks::directory(from)?)?;
    let replicas: Vec<_> = survivor.positions().iter().map(|(group, _)| (*group, old.id)).collect();
    survivor.danger_recover(&new.host, &replicas, Disks::directory(to)?)?;
    Ok(())
}

#[test]
fn the_pages_show_this_code() {
    let bare = |text: &str| text.replace(|c: char| c.is_whitespace() || "{},;".contains(c), "");
    let code = bare(concat!(
        include_str!("guide.rs"),
        include_str!("../../../examples/queue.rs"),
        include_str!("../../../examples/locks/machine.rs"),
        include_str!("../../../examples/locks/main.rs")
    ))
    .replace("pub(crate)", "");
    let blocks: Vec<_> = PAGES.split("```rust").skip(1).collect();
    assert_eq!(blocks.len(), 6);
    for block in blocks {
        assert!(code.contains(&bare(block.split("```").next().unwrap())), "{block}");
    }
}

#[test]
fn a_recovery_belongs_to_the_new_cluster() {
    let [old, new] = ["old", "new"].map(|name| Settings::new(name, ReplicaId(1), []));
    let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let open = |settings: &Settings, start, path| {
        Member::<_, ()>::open(
            settings.host.clone(),
            settings.id,
            start,
            Lines::default(),
            Disks::directory(path)?,
            Duration::ZERO,
        )
        .map(|(member, _)| member.replica().unwrap().configuration().voters.len())
    };
    assert_eq!(open(&old, Start::Bootstrap([1, 2, 3].map(ReplicaId).into()), &from), Ok(3));
    recover(&old, &new, from.path(), to.path()).unwrap();
    assert_eq!(open(&new, Start::Resume, &to), Ok(1));
    assert_eq!(open(&old, Start::Resume, &to), Err(StartError::OtherCluster));
    assert_eq!(open(&old, Start::Resume, &from), Ok(3));
}

#[test]
fn three_members_append_and_read() {
    let directory = tempfile::tempdir().unwrap();
    let (inboxes, receivers): (Vec<_>, Vec<_>) = (0..3).map(|_| mpsc::channel()).unzip();
    for (id, inputs) in (0..).zip(receivers) {
        let (inboxes, path) = (inboxes.clone(), directory.path().join(id.to_string()));
        thread::spawn(move || {
            let send = |to: ReplicaId, packet| drop(inboxes[to.0 as usize].send(Input::Packet(packet)));
            let start = Start::Bootstrap([0, 1, 2].map(ReplicaId).into());
            serve((ReplicaId(id), start, &path), (inboxes[id as usize].clone(), inputs), send).unwrap();
        });
    }
    let retry = |inboxes: &[mpsc::Sender<Input>], request: fn(mpsc::Sender<Outcome>) -> Input| {
        let attempt = |inbox: &mpsc::Sender<Input>| {
            let (reply, outcome) = mpsc::channel();
            inbox.send(request(reply)).unwrap();
            outcome.recv().unwrap().inspect_err(|_| thread::sleep(Duration::from_millis(20))).ok()
        };
        inboxes.iter().cycle().take(10_000).find_map(attempt).unwrap().value
    };
    retry(&inboxes, |reply| Input::Append(b"first".into(), reply));
    for inbox in inboxes.chunks(1) {
        assert_eq!(retry(inbox, |reply| Input::Read(0, reply)).unwrap(), "first");
    }
}
