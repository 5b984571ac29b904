//! Log events whose targets do not depend on the borders of crates.
//!
//! Users filter on targets such as `kotoba_db_cluster::node::driver`, in `KOTOBA_LOG` or in a subscriber of their own. These
//! macros are those of `tracing`, with that path in place of the internal crate's.

pub use tracing::{Level, event, field};

const CRATE_PREFIX: &str = "kotoba_db_cluster_";
const TARGET_PREFIX: &str = "kotoba_db_cluster::";

/// Prefixes of module paths, and their replacements. The first match counts; without one, the crate's short name stays.
const MOVED: &[(&str, &str)] = &[
    ("node::state::graph_dir::open", "node::state::graph_dir"),
    ("node::launch", "node::start"),
    ("rpc::", ""),
    ("server::api", "api"),
    ("server::service::bolt::connection_task", "node::service::bolt::talk"),
    ("server::service::consistency_checker", "node::service::comparing"),
    ("server::service::replica_repair", "node::service::healing"),
    ("server", "node"),
    ("session", "node::txn"),
];

/// The target of a module's events, built at compile time.
#[derive(Debug)]
pub struct Target {
    bytes: [u8; 96],
    len: usize,
}

impl Target {
    /// The target for this `module_path!()` of an internal crate.
    pub const fn of(module: &str) -> Self {
        let path = strip_prefix(module, CRATE_PREFIX).expect("an internal crate");
        let target = Self { bytes: [0; _], len: 0 }.push(TARGET_PREFIX);
        let mut moved = MOVED;
        while let [(prefix, replacement), others @ ..] = moved {
            if let Some(rest) = strip_prefix(path, prefix) {
                return target.push(replacement).push(rest);
            }
            moved = others;
        }
        target.push(path)
    }

    const fn push(mut self, text: &str) -> Self {
        self.bytes.split_at_mut(self.len).1.split_at_mut(text.len()).0.copy_from_slice(text.as_bytes());
        self.len += text.len();
        self
    }

    /// The target as text.
    pub const fn as_str(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.len).0) {
            Ok(text) => text,
            Err(_) => panic!("only whole strings are pushed"),
        }
    }
}

const fn strip_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    match text.split_at_checked(prefix.len()) {
        // `==` is not available in constants.
        Some((head, rest)) if head.eq_ignore_ascii_case(prefix) => Some(rest),
        _ => None,
    }
}

#[doc(hidden)]
#[macro_export]
macro_rules! event {
    ($level:ident, $($event:tt)+) => {{
        const LOG_TARGET: &str = $crate::log::Target::of(module_path!()).as_str();
        $crate::log::event!(target: LOG_TARGET, $crate::log::Level::$level, { $($event)+ })
    }};
}

/// Logs an event at the level `DEBUG`.
#[macro_export]
macro_rules! debug {
    ($($event:tt)+) => { $crate::event!(DEBUG, $($event)+) };
}

/// Logs an event at the level `INFO`.
#[macro_export]
macro_rules! info {
    ($($event:tt)+) => { $crate::event!(INFO, $($event)+) };
}

/// Logs an event at the level `WARN`.
#[macro_export]
macro_rules! warn {
    ($($event:tt)+) => { $crate::event!(WARN, $($event)+) };
}

/// Logs an event at the level `ERROR`.
#[macro_export]
macro_rules! error {
    ($($event:tt)+) => { $crate::event!(ERROR, $($event)+) };
}

#[cfg(test)]
mod tests {
    use super::Target;

    #[test]
    fn targets_are_the_released_module_paths() {
        for (module, released) in [
            ("node::driver", "node::driver"),
            ("rpc::net::tls", "net::tls"),
            ("server::api::shared", "api::shared"),
            ("server::start", "node::start"),
            ("session", "node::txn"),
            ("session::commit", "node::txn::commit"),
            ("storage::tables", "storage::tables"),
        ] {
            let target = Target::of(&format!("kotoba_db_cluster_{module}"));
            assert_eq!(target.as_str(), format!("kotoba_db_cluster::{released}"));
        }
    }
}
