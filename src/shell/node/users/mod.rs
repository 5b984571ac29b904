//! Authentication and authorization: users with passwords and roles, in a register of the meta group. Without any, everybody is an admin.
//!
//! A node decides from its local state, so a password also works without a quorum. Roles are looked up at each decision, so a change
//! applies to open connections.
//!
//! | module | is for |
//! |---|---|
//! | `accounts` | the stored form, and its changes |
//! | `passwords` | hashing and verifying |
//! | `login` | a client's principal |
//! | `audit` | the log |

mod accounts;
mod audit;
mod login;
mod passwords;

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use kotoba_placement::{
    Register,
    database::{DatabaseId, Directory},
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::credentials::Credentials,
    types::Role,
};
use kotoba_runtime::MutexExt as _;
use tokio::sync::watch;

pub use self::{
    accounts::{Account, Accounts, Change, check_name, refused},
    audit::log_changes,
    login::Login,
    passwords::check_password,
};
use self::{
    audit::RefusalLog,
    login::{Identity, Principal},
    passwords::Hasher,
};
use crate::handle::{Shared, database::DatabaseState};

/// The users, as one node knows them, with their roles in one database.
#[derive(Clone, Debug)]
pub struct Users {
    database: DatabaseId,
    /// Its registers have the accounts.
    cluster: Arc<DatabaseState>,
    /// It has the names of the databases.
    directory: watch::Receiver<Arc<Directory>>,
    /// The accounts, and the version of the registers that they were read from.
    decoded: Arc<Mutex<(u64, Arc<Accounts>)>>,
    hasher: Arc<Hasher>,
    refusals: Arc<RefusalLog>,
    /// The node is about to create the first user, and admits nobody until then.
    awaits_first: Arc<AtomicBool>,
}

/// The credentials of a login are no longer valid.
#[derive(Debug)]
struct Expired;

impl Users {
    pub fn new(shared: &Shared) -> Self {
        let (cluster, hasher) = (Arc::clone(&shared.default_database), Arc::new(Hasher::new()));
        Self {
            database: DatabaseId::DEFAULT,
            cluster,
            directory: shared.directory.subscribe(),
            decoded: Arc::default(),
            hasher,
            refusals: Arc::default(),
            awaits_first: Arc::default(),
        }
    }

    /// The same users, with their roles in another database.
    #[must_use]
    pub fn of_database(&self, database: DatabaseId) -> Self {
        Self { database, ..self.clone() }
    }

    pub fn set_awaits_first(&self, awaits: bool) {
        self.awaits_first.store(awaits, SeqCst);
    }

    pub fn awaits_first(&self) -> bool {
        self.awaits_first.load(SeqCst)
    }

    pub fn exist(&self) -> bool {
        self.awaits_first() || !self.cluster.registers.borrow().get(Register::Users).is_empty()
    }

    pub fn accounts(&self) -> Result<Arc<Accounts>, ClusterError> {
        let registers = self.cluster.registers();
        let mut decoded = self.decoded.locked();
        if decoded.0 < registers.version() {
            *decoded = (registers.version(), Arc::new(Accounts::decode(registers.get(Register::Users))?));
            self.hasher.retain(&decoded.1);
        }
        Ok(Arc::clone(&decoded.1))
    }

    /// Checks a client's password. `catch_up` fetches the latest users, and is awaited unless the password is cached.
    ///
    /// # Errors
    /// If there are users, and the credentials match none.
    pub async fn authenticate(
        &self,
        credentials: Option<Credentials>,
        address: Option<SocketAddr>,
        catch_up: impl Future<Output = ()>,
    ) -> Result<Login, ClusterError> {
        if !self.exist() {
            return Ok(Login::default());
        }
        let Credentials { user, password } = credentials.ok_or_else(unauthenticated)?;
        let known = self.accounts()?;
        if let Some(account) =
            known.get(&user).filter(|account| self.hasher.is_cached(&account.hash, &password))
        {
            return Ok(Login::user(&user, &account.hash));
        }
        catch_up.await;
        let accounts = self.accounts()?;
        let is_right = self.hasher.verify(&accounts, &user, &password).await?;
        match accounts.get(&user) {
            Some(account) if is_right => Ok(Login::user(&user, &account.hash)),
            account => {
                self.refusals.failed_logon(account.map_or("", |_| &user), address);
                Err(ClusterError::new(ErrorCode::Unauthenticated, "the user's name or the password is wrong"))
            }
        }
    }

    /// The login of a client that has shown the certificate of a user.
    ///
    /// # Errors
    /// If there is no such user, even after `catch_up`.
    pub async fn authenticate_certified(
        &self,
        user: &str,
        address: Option<SocketAddr>,
        catch_up: impl Future<Output = ()>,
    ) -> Result<Login, ClusterError> {
        if self.accounts()?.get(user).is_none() {
            catch_up.await;
        }
        self.accounts()?.get(user).map(|account| Login::user(user, &account.hash)).ok_or_else(|| {
            self.refusals.failed_logon("", address);
            ClusterError::new(
                ErrorCode::Unauthenticated,
                format!("the certificate is for {user}, who is no user"),
            )
        })
    }

    /// Whether a login is still valid and has a role. `None`: it needs none.
    pub fn allows(&self, login: &Login, needed: Option<Role>) -> bool {
        self.allows_in(self.database, login, needed)
    }

    /// Like [`Self::allows`], in any database.
    pub fn allows_in(&self, database: DatabaseId, login: &Login, needed: Option<Role>) -> bool {
        self.highest_role(database, login).is_ok_and(|role| role >= needed)
    }

    /// Like [`Self::allows`], with an error that names the action.
    pub fn authorize(&self, login: &Login, needed: Option<Role>, action: &str) -> Result<(), ClusterError> {
        match (self.highest_role(self.database, login), needed) {
            (Err(Expired), _) if login.is_anonymous() => Err(unauthenticated()),
            (Err(Expired), _) => Err(ClusterError::new(
                ErrorCode::Unauthenticated,
                "the user was removed, or has another password",
            )),
            (Ok(role), Some(needed)) if role < Some(needed) => {
                let user = login.name();
                self.refusals.denied(&user, action);
                let has = role.map_or_else(|| "no role".into(), |role| format!("the role {role}"));
                let what = format!(
                    "{action} needs the role {needed}, and user {user} has {has}{}",
                    self.place(&user, needed)
                );
                Err(ClusterError::new(ErrorCode::PermissionDenied, what))
            }
            (Ok(_), _) => Ok(()),
        }
    }

    /// The suffix of a denial: the database that it concerns, and one where the user has the role.
    fn place(&self, user: &str, needed: Role) -> String {
        let directory = Arc::clone(&self.directory.borrow());
        let here = format!(" in the database {}", directory.name(self.database));
        let accounts = self.accounts().unwrap_or_default();
        let mut grants = accounts.get(user).into_iter().flat_map(|account| &account.grants);
        match grants.find(|(id, role)| *role >= needed && directory.is_open(*id)) {
            Some((id, role)) => {
                format!("{here} (it is {role} of {}: name that database to use it)", directory.name(*id))
            }
            None => here,
        }
    }

    /// Waits until [`Self::allows`] is false.
    pub async fn expiry(&self, login: &Login, needed: Option<Role>) {
        let mut changes = self.cluster.registers.subscribe();
        while self.allows(login, needed) {
            changes.changed().await.expect("the sender is held here");
        }
    }

    /// Admins may make every change, and other users may set their own password.
    pub fn authorize_change(&self, login: &Login, change: &Change) -> Result<(), ClusterError> {
        let is_own = matches!(change, Change::Alter { name, .. } if *name == login.name());
        self.authorize(login, (!is_own).then_some(Role::Admin), "changing users")
    }

    /// Hashes the password of a change that is about to be made to some accounts.
    pub async fn prepare(&self, accounts: &Accounts, change: &mut Change) -> Result<(), ClusterError> {
        let (password, account) = match change {
            Change::Add { password, .. } => (password, None),
            Change::Alter { name, password: Some(password), .. } => (password, accounts.get(name)),
            _ => return Ok(()),
        };
        *password = self.hasher.hash(std::mem::take(password), account).await?;
        Ok(())
    }

    /// Keeps a client logged on once its changes are stored, if they set its own password or create the first user.
    pub fn keep_logged_on(login: &Login, changes: &[Change], after: &Accounts) {
        let (own, is_anonymous) = (login.name(), login.is_anonymous());
        let name = changes.iter().find_map(|change| match change {
            Change::Add { name, .. } | Change::Alter { name, .. } if is_anonymous || *name == own => {
                Some(name)
            }
            _ => None,
        });
        if let Some((name, account)) = name.and_then(|name| Some((name, after.get(name)?))) {
            login.state().successor = Some(Identity { name: name.clone(), hash: account.hash.clone() });
        }
    }

    /// Whether a password is that of a user.
    pub async fn has_password(&self, user: &str, password: &str) -> Result<bool, ClusterError> {
        self.hasher.verify(&*self.accounts()?, user, password).await
    }

    fn highest_role(&self, database: DatabaseId, login: &Login) -> Result<Option<Role>, Expired> {
        let role_of = |Identity { name, hash }: &Identity, accounts: &Accounts| {
            let account = accounts.get(name).filter(|account| account.hash == *hash).ok_or(Expired)?;
            Ok::<_, Expired>(account.role_in(database))
        };
        let mut state = login.state();
        let accounts = match state.principal {
            Principal::Trusted => return Ok(Some(Role::Admin)),
            Principal::Anonymous if !self.exist() => return Ok(Some(Role::Admin)),
            Principal::Anonymous | Principal::User(_) => self.accounts().map_err(|_| Expired)?,
        };
        if let Some(successor) = state.successor.take_if(|successor| role_of(successor, &accounts).is_ok()) {
            state.principal = Principal::User(successor);
        }
        if let Principal::User(identity) = &state.principal {
            role_of(identity, &accounts)
        } else {
            Err(Expired)
        }
    }
}

/// The error for a client that names no user.
pub(crate) fn unauthenticated() -> ClusterError {
    ClusterError::new(ErrorCode::Unauthenticated, "the cluster has users, and the client names none")
}
