//! Hashing and verifying passwords, with Argon2id.
//!
//! A salt begins with its account's id, which is random and outlasts changes of the password. It tells apart users who have had the same
//! name, and leaves the stored form as every release reads it. Older accounts have shorter salts, and no id.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

use argon2::{
    Argon2,
    password_hash::{PasswordHasher as _, PasswordVerifier as _},
};
use data_encoding::BASE64_NOPAD;
use kotoba_base::{InsertAll as _, limits::PASSWORD_BYTES_MAX};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::{MutexExt as _, random, tasks};
use tokio::sync::Semaphore;

use super::accounts::{Account, Accounts, refused};

const PASSWORD_CHARACTERS_MIN: usize = 8;
/// The part of a salt that is new with each password.
const FRESH_BYTES: usize = 16;
/// A multiple of three, so that an id has whole characters in base 64.
const ID_BYTES: usize = 9;

#[derive(Debug)]
pub(super) struct Hasher {
    /// For each stored hash, a fast hash of the password that matched it: every gRPC call carries the password.
    verified: Mutex<BTreeMap<String, blake3::Hash>>,
    /// A hash takes 19 MiB and a CPU, and unauthenticated clients can ask for one: one at a time.
    permit: Arc<Semaphore>,
}

pub fn check_password(password: &str) -> Result<(), ClusterError> {
    if password.len() > PASSWORD_BYTES_MAX || password.chars().count() < PASSWORD_CHARACTERS_MIN {
        return Err(refused(format!(
            "a password has at least {PASSWORD_CHARACTERS_MIN} characters and at most {PASSWORD_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

/// The id of the account that a stored hash belongs to.
pub(super) fn account_id(hash: &str) -> Option<&str> {
    let salt = hash.rsplit('$').nth(1)?;
    let has_id = salt.len() == BASE64_NOPAD.encode_len(ID_BYTES + FRESH_BYTES);
    salt.get(..BASE64_NOPAD.encode_len(ID_BYTES)).filter(|_| has_id)
}

impl Hasher {
    pub(super) fn new() -> Self {
        Self { verified: Mutex::default(), permit: Arc::new(Semaphore::new(1)) }
    }

    /// Hashes a new password, for an existing account or a new one.
    pub(super) async fn hash(
        &self,
        password: String,
        account: Option<&Account>,
    ) -> Result<String, ClusterError> {
        check_password(&password)?;
        let mut salt = vec![0; ID_BYTES + FRESH_BYTES];
        random::fill(&mut salt).map_err(internal)?;
        if let Some(account) = account {
            let id = BASE64_NOPAD.decode(account.id().unwrap_or_default().as_bytes()).map_err(internal)?;
            salt = [&id, &salt[ID_BYTES..]].concat();
        }
        let permit = Arc::clone(&self.permit).acquire_owned().await;
        let hashing = tasks::blocking(move || {
            let _permit = permit;
            Argon2::default().hash_password_with_salt(password.as_bytes(), &salt).map(|hash| hash.to_string())
        });
        hashing.await.map_err(internal)?.map_err(internal)
    }

    /// Whether a password has matched a hash before.
    pub(super) fn is_cached(&self, hash: &str, password: &str) -> bool {
        let cached = self.verified().get(hash).copied();
        // Hashes of this kind are compared in constant time.
        cached == Some(fast_hash(hash, password))
    }

    /// Whether a password matches a user's hash. For an unknown name it takes as long, and is false.
    pub(super) async fn verify(
        &self,
        accounts: &Accounts,
        name: &str,
        password: &str,
    ) -> Result<bool, ClusterError> {
        let permit = Arc::clone(&self.permit).acquire_owned().await;
        let account = accounts.get(name);
        // A pool opens its connections all at once, so an earlier one may have filled the cache.
        if account.is_some_and(|account| self.is_cached(&account.hash, password)) {
            return Ok(true);
        }
        let any = || accounts.iter().next().map(|(_, account)| account);
        let hash = account.or_else(any).map(|account| account.hash.clone()).unwrap_or_default();
        let (stored, given) = (hash.clone(), password.to_owned());
        let verifying = tasks::blocking(move || {
            (Argon2::default().verify_password(given.as_bytes(), stored.as_str()).is_ok(), permit)
        });
        let (matches, _permit) = verifying.await.map_err(internal)?;
        let is_right = matches && account.is_some();
        if is_right {
            self.verified().insert(hash.clone(), fast_hash(&hash, password));
        }
        Ok(is_right)
    }

    /// Forgets the passwords that are no longer in use.
    pub(super) fn retain(&self, accounts: &Accounts) {
        let mut verified = self.verified();
        *verified =
            accounts.iter().filter_map(|(_, account)| verified.remove_entry(&account.hash)).insert_all();
    }

    fn verified(&self) -> MutexGuard<'_, BTreeMap<String, blake3::Hash>> {
        self.verified.locked()
    }
}

fn fast_hash(stored: &str, password: &str) -> blake3::Hash {
    blake3::Hasher::new().update(stored.as_bytes()).update(password.as_bytes()).finalize()
}

fn internal(error: impl std::fmt::Display) -> ClusterError {
    ClusterError::new(ErrorCode::Internal, format!("a password cannot be hashed: {error}"))
}
