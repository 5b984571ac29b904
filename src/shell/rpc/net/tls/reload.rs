//! Hot reloading of certificate files.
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
pub(crate) const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// A PEM file and its contents.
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

type Build<T, const FILES: usize> = Box<dyn Fn(&[Pem; FILES]) -> Result<T, TlsError> + Send + Sync>;

/// A value that is built from the most recent valid version of some files.
pub(super) struct Reloadable<T, const FILES: usize> {
    build: Build<T, FILES>,
    state: Mutex<State<T, FILES>>,
}

struct State<T, const FILES: usize> {
    files: [Pem; FILES],
    value: Arc<T>,
    last_check: Option<Instant>,
    /// Why the current files were rejected.
    refusal: Option<String>,
}

impl<T, const FILES: usize> Reloadable<T, FILES> {
    pub(super) fn new(files: [Pem; FILES], build: Build<T, FILES>) -> Result<Self, TlsError> {
        let value = Arc::new(build(&files)?);
        Ok(Self { build, state: Mutex::new(State { files, value, last_check: None, refusal: None }) })
    }

    /// The value for a new connection, reloaded first if that is due.
    pub(super) fn current(&self) -> Arc<T> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        // The simulator's files never change.
        if cfg!(not(madsim)) && state.last_check.is_none_or(|at| at.elapsed() >= RELOAD_INTERVAL) {
            state.last_check = Some(Instant::now());
            let refusal = self.reload_if_changed(&mut state).err();
            state.refusal = refusal.map(|error| format!("the earlier certificate stays in use: {error}"));
        }
        Arc::clone(&state.value)
    }

    pub(super) fn refusal(&self) -> Option<String> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).refusal.clone()
    }

    fn reload_if_changed(&self, state: &mut State<T, FILES>) -> Result<(), TlsError> {
        let mut files = state.files.clone();
        for file in &mut files {
            *file = Pem::read(file.what, file.path.clone())?;
        }
        if files != state.files {
            state.value = Arc::new((self.build)(&files)?);
            tracing::info!("new connections use the renewed files of {}", files[0].path.display());
            state.files = files;
        }
        Ok(())
    }
}
