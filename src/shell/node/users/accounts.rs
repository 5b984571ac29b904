//! The accounts as they are stored, and the changes that can be made to them.
//!
//! The register is a format byte and the admins' password hashes by name. From feature level 9 on an *extension* may follow, with the
//! accounts whose roles are not just `admin`. Release 0.2 knows no roles and ignores trailing bytes: restored from a backup, it has
//! only the admins. From feature level 10 the roles in single databases may follow the extension.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use kotoba_base::{InsertAll as _, limits::USER_NAME_BYTES_MAX};
use kotoba_placement::{Register, Registers, database::DatabaseId};
use kotoba_query::IfExists;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::Role,
};
use serde::{Deserialize, Serialize};

use super::passwords::account_id;

/// The first byte of the register.
const FORMAT: u8 = 1;

/// All accounts, by user name. Unless there are none, one is an admin's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accounts(BTreeMap<String, Account>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// The password hash, with its parameters and salt.
    pub(super) hash: String,
    /// The roles that apply in all databases.
    pub roles: BTreeSet<Role>,
    #[serde(skip)]
    pub grants: Grants,
}

/// Roles in single databases. `admin` is never one.
type Grants = BTreeSet<(DatabaseId, Role)>;

/// A change of the accounts. Its password is in plain text until [`Users::prepare`](super::Users::prepare) replaces it by a hash.
pub enum Change {
    /// The first user becomes an admin. Any other has no role, also if it replaces one.
    Add {
        name: String,
        password: String,
        if_exists: IfExists,
    },
    Alter {
        name: String,
        password: Option<String>,
        if_exists: bool,
    },
    Remove {
        name: String,
        if_exists: bool,
        even_the_last: bool,
    },
    Grant {
        roles: BTreeSet<Role>,
        names: Vec<String>,
    },
    /// Also revokes them in single databases.
    Revoke {
        roles: BTreeSet<Role>,
        names: Vec<String>,
    },
    /// Grants or revokes roles in single databases.
    Scoped {
        is_granted: bool,
        grants: Grants,
        names: Vec<String>,
    },
}

/// It may hold a password.
impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Change")
    }
}

impl Account {
    /// Distinguishes it from earlier and later accounts of the same name. An account from an older release has no id.
    pub fn id(&self) -> Option<&str> {
        account_id(&self.hash)
    }

    fn admin(hash: String) -> Self {
        Self { hash, roles: [Role::Admin].into(), grants: Grants::new() }
    }

    /// Its highest role in a database.
    pub fn role_in(&self, database: DatabaseId) -> Option<Role> {
        let granted = self.grants.range((database, Role::Reader)..=(database, Role::Editor)).next_back();
        let granted = if mutant!(RoleSpansAllDatabases) { self.grants.last() } else { granted };
        granted.map(|(_, role)| role).max(self.roles.last()).copied()
    }

    fn is_admin(&self) -> bool {
        self.roles.contains(&Role::Admin)
    }

    fn needs_extension(&self) -> bool {
        !self.roles.iter().eq([&Role::Admin])
    }
}

impl Accounts {
    pub fn decode(bytes: &[u8]) -> Result<Self, ClusterError> {
        let decode = || {
            let Some((&FORMAT, rest)) = bytes.split_first() else {
                return bytes.is_empty().then(BTreeMap::new);
            };
            let (admins, extension) = postcard::take_from_bytes::<BTreeMap<String, String>>(rest).ok()?;
            let mut all = admins
                .into_iter()
                .map(|(name, hash)| (name, Account::admin(hash)))
                .insert_all::<BTreeMap<_, _>>();
            if !extension.is_empty() {
                let (mut others, grants) = postcard::take_from_bytes(extension).ok()?;
                all.append(&mut others);
                if !grants.is_empty() {
                    for (name, grants) in postcard::from_bytes::<Vec<(&str, Grants)>>(grants).ok()? {
                        all.get_mut(name)?.grants = grants;
                    }
                }
            }
            Some(all)
        };
        decode()
            .map(Self)
            .ok_or_else(|| ClusterError::new(ErrorCode::Internal, "the list of users cannot be read"))
    }

    /// An empty set of accounts encodes as no bytes.
    pub fn encode(&self) -> Vec<u8> {
        let admins = self.iter().filter(|(_, account)| account.is_admin());
        let admins = admins.map(|(name, account)| (name, &account.hash)).insert_all::<BTreeMap<_, _>>();
        let extension =
            self.iter().filter(|(_, account)| account.needs_extension()).insert_all::<BTreeMap<_, _>>();
        let grants = self.iter().map(|(name, account)| (name, &account.grants));
        let grants = Vec::from_iter(grants.filter(|(_, grants)| !grants.is_empty()));
        match (self.0.is_empty(), extension.is_empty()) {
            _ if !grants.is_empty() => postcard::to_vec(&(FORMAT, admins, extension, grants)),
            (true, _) => Ok(Vec::new()),
            (false, true) => postcard::to_vec(&(FORMAT, admins)),
            (false, false) => postcard::to_vec(&(FORMAT, admins, extension)),
        }
        .expect("plain data always encodes")
    }

    /// Puts the accounts into the registers of a database's backup. A restored database is its cluster's default one, so the roles in
    /// it move there. A tenant's backup has no other tenant's users.
    pub fn save_for(mut self, database: DatabaseId, registers: &mut Registers) {
        self.0.retain(|_, account| database.is_default() || account.role_in(database).is_some());
        self.map_grants(|id| (id == database).then_some(DatabaseId::DEFAULT));
        if self.encode() != registers.get(Register::Users) {
            registers.set(Register::Users, self.encode());
        }
    }

    /// Gives the roles in single databases other ids, or removes them.
    pub fn map_grants(&mut self, new_id: impl Fn(DatabaseId) -> Option<DatabaseId>) {
        for Account { grants, .. } in self.0.values_mut() {
            *grants =
                grants.iter().filter_map(|(database, role)| Some((new_id(*database)?, *role))).insert_all();
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &Account)> {
        self.0.iter().map(|(name, account)| (name.as_str(), account))
    }

    pub fn get(&self, name: &str) -> Option<&Account> {
        self.0.get(name)
    }

    /// The accounts after a change whose password is hashed.
    pub fn with(&self, change: &Change) -> Result<Self, ClusterError> {
        let mut next = self.clone();
        match change {
            Change::Add { name, password, if_exists } => {
                check_name(name)?;
                let roles = self.0.is_empty().then_some(Role::Admin).into_iter().insert_all();
                match (self.0.contains_key(name), if_exists) {
                    (true, IfExists::Fail) => return Err(refused(format!("user {name} already exists"))),
                    (true, IfExists::Keep) => {}
                    (true, IfExists::Replace) | (false, _) => {
                        next.0.insert(
                            name.clone(),
                            Account { hash: password.clone(), roles, grants: Grants::new() },
                        );
                    }
                }
            }
            Change::Alter { name, if_exists: true, .. } | Change::Remove { name, if_exists: true, .. }
                if !self.0.contains_key(name) => {}
            Change::Alter { name, password, .. } => {
                let account = next.existing(name)?;
                if let Some(hash) = password {
                    if account_id(hash) != account.id() {
                        return Err(ClusterError::new(
                            ErrorCode::Conflict,
                            format!("user {name} was replaced meanwhile"),
                        ));
                    }
                    account.hash.clone_from(hash);
                }
            }
            Change::Remove { name, even_the_last, .. } => {
                next.existing(name)?;
                next.0.remove(name);
                if next.0.is_empty() && !even_the_last {
                    return Err(refused(format!(
                        "{name} is the last user, and without users nobody is asked for a password (--last allows that)"
                    )));
                }
            }
            Change::Grant { roles, names } => {
                for name in names {
                    next.existing(name)?.roles.extend(roles);
                }
            }
            Change::Scoped { is_granted, grants, names } => {
                if grants.iter().any(|(_, role)| *role == Role::Admin) {
                    return Err(refused("the role admin holds for the whole cluster: leave out ON DATABASE"));
                }
                for name in names {
                    let account = next.existing(name)?;
                    if !is_granted
                        && let Some((_, role)) = grants.iter().find(|(_, role)| account.roles.contains(role))
                    {
                        return Err(refused(format!(
                            "user {name} has the role {role} in all databases, and would keep it: revoke it without naming a \
                             database, and grant it for the others"
                        )));
                    }
                    account.grants =
                        if *is_granted { &account.grants | grants } else { &account.grants - grants };
                }
            }
            Change::Revoke { roles, names } => {
                for name in names {
                    let account = next.existing(name)?;
                    account.roles.retain(|role| !roles.contains(role));
                    account.grants.retain(|(_, role)| !roles.contains(role));
                }
            }
        }
        if !next.0.is_empty() && !next.0.values().any(Account::is_admin) {
            return Err(refused("no admin would be left: first grant the role admin to another user"));
        }
        Ok(next)
    }

    fn existing(&mut self, name: &str) -> Result<&mut Account, ClusterError> {
        check_name(name)?;
        self.0.get_mut(name).ok_or_else(|| refused(format!("user {name} does not exist")))
    }
}

pub fn check_name(name: &str) -> Result<(), ClusterError> {
    let fits = |character: char| character.is_alphanumeric() || "._-@".contains(character);
    if name.is_empty() || name.len() > USER_NAME_BYTES_MAX || !name.chars().all(fits) {
        return Err(refused(format!(
            "a user's name has 1 to {USER_NAME_BYTES_MAX} bytes of letters, digits and . _ - @"
        )));
    }
    Ok(())
}

/// The error of a change that cannot be made.
pub fn refused(what: impl Into<String>) -> ClusterError {
    ClusterError::new(ErrorCode::UsersRefused, what)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(name: &str, if_exists: IfExists) -> Change {
        Change::Add { name: name.into(), password: "h".into(), if_exists }
    }

    fn grant(role: Role, name: &str) -> Change {
        Change::Grant { roles: [role].into(), names: vec![name.into()] }
    }

    /// The admin `a` and the reader `r`.
    fn two() -> Accounts {
        let changes = [add("a", IfExists::Fail), add("r", IfExists::Fail), grant(Role::Reader, "r")];
        changes.iter().fold(Accounts::default(), |accounts, change| accounts.with(change).unwrap())
    }

    #[test]
    fn the_stored_form_stays_and_an_unknown_one_is_not_taken_for_no_users() {
        let first = Accounts::default().with(&add("a", IfExists::Fail)).unwrap();
        assert_eq!(first.encode(), [1, 1, 1, b'a', 1, b'h']);
        assert_eq!(two().encode(), [1, 1, 1, b'a', 1, b'h', 1, 1, b'r', 1, b'h', 1, 0]);
        for accounts in [Accounts::default(), first, two(), two().with(&grant(Role::Editor, "a")).unwrap()] {
            assert_eq!(Accounts::decode(&accounts.encode()).unwrap(), accounts);
        }
        for damaged in [&[2, 0][..], &[1, 1], &[1, 0, 1], &[1, 0, 1, 1, b'r', 1, b'h', 1, 3]] {
            assert!(Accounts::decode(damaged).is_err(), "{damaged:?}");
        }
    }

    #[test]
    fn release_0_2_reads_only_the_admins() {
        let stored = two().with(&grant(Role::Editor, "a")).unwrap().encode();
        let read: BTreeMap<String, String> = postcard::from_bytes(&stored[1..]).unwrap();
        assert_eq!(Vec::from_iter(read.keys()), ["a"]);
    }

    #[test]
    fn no_change_leaves_users_without_an_admin() {
        for change in [
            Change::Revoke { roles: [Role::Admin].into(), names: vec!["a".into()] },
            Change::Remove { name: "a".into(), if_exists: true, even_the_last: true },
            add("a", IfExists::Replace),
        ] {
            assert!(two().with(&change).unwrap_err().what().contains("no admin"));
            assert!(two().with(&grant(Role::Admin, "r")).unwrap().with(&change).is_ok());
        }
    }

    #[test]
    fn a_revoked_role_is_gone_wherever_the_command_says() {
        let scoped = |is_granted, role| Change::Scoped {
            is_granted,
            grants: [(DatabaseId(1), role)].into(),
            names: vec!["r".into()],
        };
        let revoke = |role| Change::Revoke { roles: [role].into(), names: vec!["r".into()] };
        let editor = two().with(&scoped(true, Role::Editor)).unwrap();
        assert_eq!(editor.with(&revoke(Role::Editor)).unwrap(), two());
        assert_eq!(editor.with(&scoped(false, Role::Editor)).unwrap(), two());
        assert!(editor.with(&scoped(false, Role::Reader)).unwrap_err().what().contains("would keep it"));
    }

    #[test]
    fn a_taken_name_fails_is_kept_or_loses_its_roles() {
        assert!(two().with(&add("r", IfExists::Fail)).is_err());
        assert_eq!(two().with(&add("r", IfExists::Keep)).unwrap(), two());
        assert!(two().with(&add("r", IfExists::Replace)).unwrap().0["r"].roles.is_empty());
    }
}
