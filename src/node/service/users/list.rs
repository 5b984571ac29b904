//! The users as they are stored, and what may be done to them.

use std::collections::BTreeMap;

use kotoba_db_cluster_proto::v1::change_user_request::Change;

use crate::{
    error::{ClusterError, ErrorCode},
    limits::{PASSWORD_BYTES_MAX, USER_NAME_BYTES_MAX},
};

/// The first byte of the register.
const FORMAT: u8 = 1;
const PASSWORD_CHARACTERS_MIN: usize = 8;

/// The hashes of passwords, by their users' names.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct List(BTreeMap<String, String>);

impl List {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, ClusterError> {
        let list = match bytes {
            [] => Some(BTreeMap::new()),
            [FORMAT, rest @ ..] => postcard::from_bytes(rest).ok(),
            _ => None,
        };
        list.map(Self)
            .ok_or_else(|| ClusterError::new(ErrorCode::Internal, "the list of users cannot be read"))
    }

    /// No users are no bytes.
    pub(super) fn encode(&self) -> Vec<u8> {
        if self.0.is_empty() {
            return Vec::new();
        }
        postcard::to_allocvec(&(FORMAT, &self.0)).expect("plain data always encodes")
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    pub(super) fn hashes(&self) -> impl Iterator<Item = &str> {
        self.0.values().map(String::as_str)
    }

    pub(super) fn hash_of(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The list after a change whose password is a hash by now.
    pub(super) fn with(mut self, name: &str, change: &Change) -> Result<Self, ClusterError> {
        let fits = |character: char| character.is_alphanumeric() || "._-@".contains(character);
        if name.is_empty() || name.len() > USER_NAME_BYTES_MAX || !name.chars().all(fits) {
            return Err(refused(format!(
                "a user's name has 1 to {USER_NAME_BYTES_MAX} bytes of letters, digits and . _ - @"
            )));
        }
        match (change, self.0.remove(name)) {
            (Change::AddWithPassword(_), Some(_)) => Err(refused(format!("there is a user {name} already"))),
            (Change::SetPassword(_) | Change::Remove(_), None) => {
                Err(refused(format!("there is no user {name}")))
            }
            (Change::Remove(remove), _) if self.0.is_empty() && !remove.even_the_last => {
                Err(refused(format!(
                    "{name} is the last user, and without users nobody is asked for a password (--last allows that)"
                )))
            }
            (Change::Remove(_), _) => Ok(self),
            (Change::AddWithPassword(hash) | Change::SetPassword(hash), _) => {
                self.0.insert(name.to_owned(), hash.clone());
                Ok(self)
            }
        }
    }
}

pub(super) fn check_password(password: &str) -> Result<(), ClusterError> {
    if password.len() > PASSWORD_BYTES_MAX || password.chars().count() < PASSWORD_CHARACTERS_MIN {
        let what = format!(
            "a password has at least {PASSWORD_CHARACTERS_MIN} characters and at most {PASSWORD_BYTES_MAX} bytes"
        );
        return Err(refused(what));
    }
    Ok(())
}

fn refused(what: String) -> ClusterError {
    ClusterError::new(ErrorCode::UsersRefused, what)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_and_an_unknown_one_is_not_taken_for_no_users() {
        let list = List::default().with("a", &Change::AddWithPassword("h".into())).unwrap();
        assert_eq!(list.encode(), [1, 1, 1, b'a', 1, b'h']);
        assert_eq!(List::decode(&list.encode()).unwrap(), list);
        assert!(List::decode(&[2, 0]).is_err() && List::decode(&[1, 1]).is_err());
    }
}
