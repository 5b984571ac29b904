//! What is made of files that are replaced while the program runs.
//!
//! Contents are compared, so it does not matter whether a file is rewritten, renamed or reached through another link.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use kotoba_runtime::fs;
use tokio::time::Instant;

use super::TlsError;

/// Files are read no more often than this.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// A file, and what it held.
#[derive(Clone, PartialEq, Eq)]
pub struct Pem {
    /// What it should hold, for messages.
    pub what: &'static str,
    pub path: PathBuf,
    pub bytes: Vec<u8>,
}

impl Pem {
    pub fn read(what: &'static str, path: PathBuf) -> Result<Self, TlsError> {
        match fs::read(&path) {
            Ok(bytes) => Ok(Self { what, path, bytes }),
            Err(error) => Err(TlsError::Unreadable { what, path, error }),
        }
    }
}

type Make<T, const FILES: usize> = Box<dyn Fn(&[Pem; FILES]) -> Result<T, TlsError> + Send + Sync>;

/// What was made of the last files that could be used.
pub(super) struct Renewed<T, const FILES: usize> {
    make: Make<T, FILES>,
    state: Mutex<State<T, FILES>>,
}

struct State<T, const FILES: usize> {
    files: [Pem; FILES],
    made: Arc<T>,
    looked: Option<Instant>,
    /// Why the files that are there now are not used.
    refusal: Option<String>,
}

impl<T, const FILES: usize> Renewed<T, FILES> {
    pub(super) fn new(files: [Pem; FILES], make: Make<T, FILES>) -> Result<Self, TlsError> {
        let made = Arc::new(make(&files)?);
        Ok(Self { make, state: Mutex::new(State { files, made, looked: None, refusal: None }) })
    }

    /// For a new connection.
    pub(super) fn current(&self) -> Arc<T> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        // Nobody renews the simulator's files.
        if cfg!(not(madsim)) && state.looked.is_none_or(|at| at.elapsed() >= LOOK_INTERVAL) {
            state.looked = Some(Instant::now());
            let refusal = self.renew(&mut state).err();
            state.refusal = refusal.map(|error| format!("the earlier certificate stays in use: {error}"));
        }
        Arc::clone(&state.made)
    }

    pub(super) fn refusal(&self) -> Option<String> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).refusal.clone()
    }

    fn renew(&self, state: &mut State<T, FILES>) -> Result<(), TlsError> {
        let mut files = state.files.clone();
        for file in &mut files {
            *file = Pem::read(file.what, file.path.clone())?;
        }
        if files != state.files {
            state.made = Arc::new((self.make)(&files)?);
            tracing::info!("new connections use the renewed files of {}", files[0].path.display());
            state.files = files;
        }
        Ok(())
    }
}
