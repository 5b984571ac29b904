//! Who may use the cluster: users with passwords, in a register of the meta group. Without any, everybody may.
//!
//! A node decides by what it knows, so a password also works where there is no majority.

mod changes;
mod gate;
mod list;
pub(super) mod nodes_only;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use argon2::{
    Argon2,
    password_hash::{PasswordHasher as _, PasswordVerifier as _},
};
use tokio::{sync::Semaphore, time::timeout};

use self::list::List;
use crate::{
    error::{ClusterError, ErrorCode},
    net::credentials::Credentials,
    node::{handle::Shared, txn::Transactions},
    placement::Register,
    runtime::{random, tasks},
};

/// How long a node tries to learn the latest users, before it goes by those it knows.
const CATCHING_UP: Duration = Duration::from_millis(500);

/// Why somebody was let in.
#[derive(Clone, Debug)]
pub(super) enum Pass {
    /// There were no users.
    Nobody,
    /// It is another node, or this one asks for no passwords.
    Member,
    /// A user's name, and the hash that the password fitted.
    User(Arc<(String, String)>),
}

/// The users, as one node knows them.
#[derive(Debug)]
pub(crate) struct Users {
    shared: Arc<Shared>,
    transactions: Arc<Transactions>,
    /// The list, and the version of the registers that it was read from.
    read: Mutex<(u64, Arc<List>)>,
    /// For each stored hash, a quick one of the password that fitted: every gRPC call brings the password anew.
    fitted: Mutex<BTreeMap<String, blake3::Hash>>,
    /// A hash takes 19 MiB and a processor, and strangers can ask for one: one at a time.
    hashing: Arc<Semaphore>,
}

impl Users {
    pub(super) fn new(shared: Arc<Shared>, transactions: Arc<Transactions>) -> Self {
        let hashing = Arc::new(Semaphore::new(1));
        Self { shared, transactions, read: Mutex::default(), fitted: Mutex::default(), hashing }
    }

    pub(super) fn exist(&self) -> bool {
        !self.shared.registers.borrow().get(Register::Users).is_empty()
    }

    /// Lets a client in.
    ///
    /// # Errors
    /// Where there are users, and it is none of them.
    pub(super) async fn admit(&self, credentials: Option<Credentials>) -> Result<Pass, ClusterError> {
        if !self.exist() {
            return Ok(Pass::Nobody);
        }
        let credentials = credentials.ok_or_else(nameless)?;
        if let Some(pass) = self.recognise(&credentials)? {
            return Ok(pass);
        }
        let _ = timeout(CATCHING_UP, self.transactions.latest_registers()).await;
        let turn = Arc::clone(&self.hashing).acquire_owned().await;
        // A pool's connections come all at once.
        if let Some(pass) = self.recognise(&credentials)? {
            return Ok(pass);
        }
        let (list, Credentials { user, password }) = (self.list()?, credentials);
        // A name that is nobody's takes as long as one that is.
        let hash = list.hash_of(&user).or(list.hashes().next()).unwrap_or_default().to_owned();
        let checking = tasks::blocking(move || {
            let _turn = turn;
            let fits = Argon2::default().verify_password(password.as_bytes(), hash.as_str()).is_ok();
            fits.then(|| (quick_hash(&hash, &password), hash))
        });
        let Some((quick, hash)) = checking.await.map_err(internal)?.filter(|_| list.hash_of(&user).is_some())
        else {
            return Err(ClusterError::new(
                ErrorCode::Unauthenticated,
                "the user's name or the password is wrong",
            ));
        };
        self.fitted.lock().expect("no holder of this lock panics").insert(hash.clone(), quick);
        Ok(Pass::User(Arc::new((user, hash))))
    }

    /// Lets a client in that has shown the certificate of a user.
    ///
    /// # Errors
    /// Where there is no such user.
    async fn admit_certified(&self, user: &str) -> Result<Pass, ClusterError> {
        let mut list = self.list()?;
        if list.hash_of(user).is_none() {
            let _ = timeout(CATCHING_UP, self.transactions.latest_registers()).await;
            list = self.list()?;
        }
        let hash = list.hash_of(user).ok_or_else(|| {
            ClusterError::new(
                ErrorCode::Unauthenticated,
                format!("the certificate is for {user}, who is no user"),
            )
        })?;
        Ok(Pass::User(Arc::new((user.to_owned(), hash.to_owned()))))
    }

    /// Whether the reason still holds for which somebody was let in.
    pub(super) fn still_admit(&self, pass: &Pass) -> bool {
        match pass {
            Pass::Nobody => !self.exist(),
            Pass::Member => true,
            Pass::User(user) => self.list().is_ok_and(|list| list.hash_of(&user.0) == Some(&user.1)),
        }
    }

    /// Waits until it does not.
    pub(super) async fn expiry(&self, pass: &Pass) {
        let mut changes = self.shared.registers.subscribe();
        while self.still_admit(pass) {
            changes.changed().await.expect("the sender is held here");
        }
    }

    fn recognise(&self, Credentials { user, password }: &Credentials) -> Result<Option<Pass>, ClusterError> {
        let list = self.list()?;
        let Some(hash) = list.hash_of(user) else { return Ok(None) };
        let fitted = self.fitted.lock().expect("no holder of this lock panics").get(hash).copied();
        // Hashes of this kind are compared in constant time.
        let fits = fitted == Some(quick_hash(hash, password));
        Ok(fits.then(|| Pass::User(Arc::new((user.clone(), hash.to_owned())))))
    }

    fn list(&self) -> Result<Arc<List>, ClusterError> {
        let registers = self.shared.registers();
        let mut read = self.read.lock().expect("no holder of this lock panics");
        if read.0 < registers.version() {
            *read = (registers.version(), Arc::new(List::decode(registers.get(Register::Users))?));
            let mut fitted = self.fitted.lock().expect("no holder of this lock panics");
            *fitted = read.1.hashes().filter_map(|hash| fitted.remove_entry(hash)).collect();
        }
        Ok(Arc::clone(&read.1))
    }

    /// What is stored of a new password: Argon2id, with its parameters and salt.
    async fn hash(&self, password: String) -> Result<String, ClusterError> {
        list::check_password(&password)?;
        let mut salt = [0; 16];
        random::fill(&mut salt).map_err(internal)?;
        let turn = Arc::clone(&self.hashing).acquire_owned().await;
        let hashing = tasks::blocking(move || {
            let _turn = turn;
            Argon2::default().hash_password_with_salt(password.as_bytes(), &salt).map(|hash| hash.to_string())
        });
        hashing.await.map_err(internal)?.map_err(internal)
    }
}

/// What one is told who does not say who it is.
pub(super) fn nameless() -> ClusterError {
    ClusterError::new(ErrorCode::Unauthenticated, "the cluster has users, and the client names none")
}

fn quick_hash(stored: &str, password: &str) -> blake3::Hash {
    blake3::Hasher::new().update(stored.as_bytes()).update(password.as_bytes()).finalize()
}

fn internal(error: impl std::fmt::Display) -> ClusterError {
    ClusterError::new(ErrorCode::Internal, format!("a password cannot be hashed: {error}"))
}
