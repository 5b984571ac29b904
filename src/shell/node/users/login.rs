//! The principal as which a client is authenticated.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard},
};

use kotoba_runtime::MutexExt as _;

use super::passwords::account_id;

/// The authentication of one connection or call. Clones share it. By default it is anonymous.
#[derive(Clone, Default)]
pub struct Login(Arc<Mutex<State>>);

#[derive(Default)]
pub(super) struct State {
    pub(super) principal: Principal,
    /// The identity that this client takes once the password that it is setting is stored.
    pub(super) successor: Option<Identity>,
}

#[derive(Default)]
pub(super) enum Principal {
    /// May do everything while there are no users.
    #[default]
    Anonymous,
    /// May do everything: a member, the embedding application, or any client of a node with `--without-passwords`.
    Trusted,
    User(Identity),
}

/// A user's name and the hash of its password at logon. Another hash ends the login.
pub(super) struct Identity {
    pub(super) name: String,
    pub(super) hash: String,
}

impl Login {
    pub fn trusted() -> Self {
        Self::of(Principal::Trusted)
    }

    pub(super) fn user(name: &str, hash: &str) -> Self {
        Self::of(Principal::User(Identity { name: name.to_owned(), hash: hash.to_owned() }))
    }

    fn of(principal: Principal) -> Self {
        Self(Arc::new(Mutex::new(State { principal, successor: None })))
    }

    pub fn is_anonymous(&self) -> bool {
        matches!(self.state().principal, Principal::Anonymous)
    }

    /// The user's name; empty if it is no user's.
    pub fn name(&self) -> String {
        match &self.state().principal {
            Principal::User(identity) => identity.name.clone(),
            Principal::Anonymous | Principal::Trusted => String::new(),
        }
    }

    /// The [id](super::Account::id) of the user's account.
    pub fn account_id(&self) -> Option<String> {
        match &self.state().principal {
            Principal::User(identity) => account_id(&identity.hash).map(str::to_owned),
            Principal::Anonymous | Principal::Trusted => None,
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.locked()
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Login").field(&self.name()).finish()
    }
}
