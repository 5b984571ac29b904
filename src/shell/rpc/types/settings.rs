//! Settings of the whole cluster, which the meta group keeps.

use std::{collections::BTreeMap, time::Duration};

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_placement::{Register, Registers, absence};

const DEFAULT_RETENTION: &str = "default_retention";
const EDITION: &str = "edition";
const KEEP_DROPPED: &str = "keep_dropped_databases";
const DEFER_UNIQUENESS: &str = "bolt_defer_uniqueness";
const REBUILD_AFTER: &str = "rebuild_after";
const REPARTITION_AFTER: &str = "repartition_after";
const REPARTITION_MIB: &str = "repartition_above_mib";
const REPARTITION_WRITES: &str = "repartition_above_writes";
const REPLAY: &str = "replay_transactions";
const SKIP_UNCHANGED: &str = "skip_unchanged_writes";
/// The ids of the clusters whose backups this one descends from. Admins cannot change it.
const RESTORED_FROM: &str = "restored_from";
const ANCESTORS_MAX: usize = 16;
/// Only in a backup: the saved database had no stated partition count.
const AUTOMATIC_PARTITIONS: &str = "automatic_partitions";

/// The names of the settings, and their defaults.
pub const SETTINGS: [(&str, &str); 10] = [
    (DEFER_UNIQUENESS, "false"),
    (REBUILD_AFTER, "5m"),
    (REPLAY, "true"),
    (SKIP_UNCHANGED, "true"),
    (KEEP_DROPPED, "24h"),
    (EDITION, "community"),
    (DEFAULT_RETENTION, "forever"),
    (REPARTITION_AFTER, "30s"),
    (REPARTITION_MIB, "256"),
    (REPARTITION_WRITES, "5000"),
];

/// A node's value of a cluster setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Setting<T> {
    /// The node follows the cluster.
    #[default]
    Cluster,
    /// The node has a value of its own.
    Node(T),
}

impl<T> Setting<T> {
    /// The node's value, or else the cluster's.
    pub fn or_cluster(self, cluster: impl FnOnce() -> T) -> T {
        match self {
            Self::Cluster => cluster(),
            Self::Node(value) => value,
        }
    }
}

/// The settings that differ from their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSettings(BTreeMap<String, String>);

impl ClusterSettings {
    /// Reads the register.
    pub fn decode(bytes: &[u8]) -> Self {
        let text = String::from_utf8_lossy(bytes);
        let pairs = text.lines().filter_map(|line| line.split_once('='));
        Self(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// The register's value.
    pub fn encode(&self) -> Vec<u8> {
        self.0.iter().flat_map(|(name, value)| [name, "=", value, "\n"]).collect::<String>().into()
    }

    /// The value of a setting.
    pub fn get(&self, name: &str) -> &str {
        let default = SETTINGS.iter().find(|(known, _)| *known == name).map_or("", |(_, default)| default);
        self.0.get(name).map_or(default, String::as_str)
    }

    /// Changes a setting. `None` restores its default.
    pub fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), ClusterError> {
        let value = value.map(str::trim);
        let problem = match (name, value) {
            (_, None) if SETTINGS.iter().any(|(known, _)| *known == name) => {
                return Ok(_ = self.0.remove(name));
            }
            (DEFER_UNIQUENESS | REPLAY | SKIP_UNCHANGED, Some(value @ ("true" | "false")))
            | (EDITION, Some(value @ ("community" | "enterprise"))) => {
                return Ok(_ = self.0.insert(name.into(), value.into()));
            }
            (REBUILD_AFTER, Some(value)) if !value.contains('\n') && parse_rebuild_delay(value).is_ok() => {
                return Ok(_ = self.0.insert(name.into(), value.into()));
            }
            (KEEP_DROPPED, Some(value))
                if !value.contains('\n') && humantime::parse_duration(value).is_ok() =>
            {
                return Ok(_ = self.0.insert(name.into(), value.into()));
            }
            (DEFAULT_RETENTION, Some(value))
                if value == "forever"
                    || !value.contains('\n')
                        && humantime::parse_duration(value).is_ok_and(|it| it.as_secs() > 0) =>
            {
                return Ok(_ = self.0.insert(name.into(), value.into()));
            }
            (REPARTITION_AFTER, Some(value))
                if value == "off"
                    || !value.contains('\n')
                        && humantime::parse_duration(value).is_ok_and(|it| it.as_secs() > 0) =>
            {
                return Ok(_ = self.0.insert(name.into(), value.into()));
            }
            (REPARTITION_MIB | REPARTITION_WRITES, Some(value)) if value.parse::<u64>().is_ok() => {
                return Ok(_ = self.0.insert(name.into(), value.into()));
            }
            (REPARTITION_AFTER, _) => {
                format!("{name} is a time of at least a second, such as '30s', or 'off'")
            }
            (REPARTITION_MIB | REPARTITION_WRITES, _) => format!("{name} is a whole number from 0"),
            (DEFAULT_RETENTION, _) => {
                format!("{name} is a time of at least a second, such as '30d', or 'forever'")
            }
            (KEEP_DROPPED, _) => format!("{name} is a time, such as '24h' or '0s'"),
            (EDITION, _) => format!("{name} is 'community' or 'enterprise'"),
            (DEFER_UNIQUENESS | REPLAY | SKIP_UNCHANGED, _) => {
                format!("{name} is true or false")
            }
            (REBUILD_AFTER, _) => {
                format!("{name} is a time of at least {:?}, such as '5m', or 'off'", absence::DELAY_MIN)
            }
            _ => format!("there is no setting {name:.100}: CALL db.settings() lists them"),
        };
        Err(ClusterError::new(ErrorCode::Statement, problem))
    }

    /// Whether a driver's transaction may have duplicates until it commits.
    pub fn defers_uniqueness(&self) -> bool {
        self.get(DEFER_UNIQUENESS) == "true"
    }

    /// Whether the server replays an explicit transaction after a conflict.
    pub fn replays_transactions(&self) -> bool {
        self.get(REPLAY) == "true"
    }

    /// Whether a write that changes nothing counts as a read.
    pub fn skips_unchanged_writes(&self) -> bool {
        self.get(SKIP_UNCHANGED) == "true"
    }

    /// How long a node may be missing before its replicas are rebuilt. `None`: for ever.
    pub fn rebuild_after(&self) -> Option<Duration> {
        parse_rebuild_delay(self.get(REBUILD_AFTER)).unwrap_or(Some(absence::DELAY))
    }

    /// How long a drop can be undone.
    pub fn keep_dropped(&self) -> Duration {
        humantime::parse_duration(self.get(KEEP_DROPPED)).unwrap_or(Duration::MAX)
    }

    /// How long a new database keeps its history. `None`: for ever.
    pub fn default_retention(&self) -> Option<Duration> {
        humantime::parse_duration(self.get(DEFAULT_RETENTION)).ok()
    }

    /// How long a cluster must be unchanged before it repartitions a database on its own. `None`: it never does.
    pub fn repartition_after(&self) -> Option<Duration> {
        humantime::parse_duration(self.get(REPARTITION_AFTER)).ok()
    }

    /// The size above which a database is repartitioned.
    pub fn repartition_bytes(&self) -> u64 {
        self.get(REPARTITION_MIB).parse().map_or(u64::MAX, |mib: u64| mib.saturating_mul(1 << 20))
    }

    /// The writes per second above which a database is repartitioned.
    pub fn repartition_writes(&self) -> u64 {
        self.get(REPARTITION_WRITES).parse().unwrap_or(u64::MAX)
    }

    /// Records in a backup's registers whether its partition count is automatic. Returns what they said before.
    pub fn mark_automatic_partitions(registers: &mut Registers, is_automatic: bool) -> bool {
        let mut settings = Self::decode(registers.get(Register::Settings));
        let was_automatic = settings.0.remove(AUTOMATIC_PARTITIONS).is_some();
        if is_automatic != was_automatic {
            settings.0.extend(is_automatic.then(|| (AUTOMATIC_PARTITIONS.into(), "true".into())));
            registers.set(Register::Settings, settings.encode());
        }
        was_automatic
    }

    /// The edition that `dbms.components()` reports.
    pub fn edition(&self) -> &str {
        self.get(EDITION)
    }

    /// Whether this cluster descends from a backup of that one.
    pub fn is_restored_from(&self, cluster: &str) -> bool {
        self.get(RESTORED_FROM).split_whitespace().any(|ancestor| ancestor == cluster)
    }

    /// Notes the cluster whose backup is restored.
    pub fn add_ancestor(&mut self, cluster: &str) {
        let ancestors = cluster.split_whitespace().chain(self.get(RESTORED_FROM).split_whitespace());
        self.0.insert(RESTORED_FROM.into(), Vec::from_iter(ancestors.take(ANCESTORS_MAX)).join(" "));
    }
}

/// Reads a delay, or `off`.
pub fn parse_rebuild_delay(text: &str) -> Result<Option<Duration>, ClusterError> {
    match humantime::parse_duration(text) {
        Ok(delay) if delay >= absence::DELAY_MIN => Ok(Some(delay)),
        _ if text == "off" => Ok(None),
        _ => {
            let what = format!(
                "--rebuild-after is {text:?}: give a duration of at least {:?}, such as 5m, or off",
                absence::DELAY_MIN
            );
            Err(ClusterError::new(ErrorCode::Usage, what))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_settings_hold_until_they_are_reset() {
        let mut old = ClusterSettings::decode(b"bolt_defer_uniqueness=true\nrebuild_after=off\n");
        assert_eq!((old.defers_uniqueness(), old.rebuild_after()), (true, None));
        for (name, value) in
            [(REBUILD_AFTER, "0s"), (REBUILD_AFTER, "1s\n1s"), (DEFER_UNIQUENESS, "1"), (RESTORED_FROM, "a")]
        {
            assert!(old.set(name, Some(value)).is_err(), "{name}={value}");
        }
        SETTINGS.iter().for_each(|(name, _)| old.set(name, None).unwrap());
        assert_eq!((old.defers_uniqueness(), old.rebuild_after()), (false, Some(absence::DELAY)));
    }
}
