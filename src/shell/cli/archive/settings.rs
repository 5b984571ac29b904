//! A node's settings for its archive.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use kotoba_coordinator::ArchiveConfig;
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::open::{self, KeyFile};
use crate::settings::{Span, number};

const INTERVAL_MIN: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default, PartialEq, Args)]
pub(crate) struct ArchiveArgs {
    /// Backs up continuously to s3://BUCKET/PREFIX, or to a directory that all nodes share.
    #[arg(long, value_name = "URL")]
    pub(crate) archive: Option<String>,
    /// Encrypts the archive for the age public keys in this file.
    #[arg(long, value_name = "FILE")]
    pub(crate) archive_recipients_file: Option<PathBuf>,
    /// How often changes are archived [default: 3s].
    #[arg(long, value_name = "TIME")]
    pub(crate) archive_interval: Option<Span>,
    /// How often a full backup is archived [default: 24h].
    #[arg(long, value_name = "TIME")]
    pub(crate) archive_full_interval: Option<Span>,
    /// How far back restores must reach, such as 30d. Older backups are deleted [default: keep all].
    #[arg(long, value_name = "TIME")]
    pub(crate) archive_keep: Option<Span>,
}

impl ArchiveArgs {
    pub(crate) fn gather(
        self,
        variable: &impl Fn(&str) -> Option<String>,
        file: Self,
    ) -> Result<Self, ClusterError> {
        let all = Self {
            archive: number(self.archive, variable, "KOTOBA_ARCHIVE", file.archive)?,
            archive_recipients_file: number(
                self.archive_recipients_file,
                variable,
                "KOTOBA_ARCHIVE_RECIPIENTS_FILE",
                file.archive_recipients_file,
            )?,
            archive_interval: number(
                self.archive_interval,
                variable,
                "KOTOBA_ARCHIVE_INTERVAL",
                file.archive_interval,
            )?,
            archive_full_interval: number(
                self.archive_full_interval,
                variable,
                "KOTOBA_ARCHIVE_FULL_INTERVAL",
                file.archive_full_interval,
            )?,
            archive_keep: number(self.archive_keep, variable, "KOTOBA_ARCHIVE_KEEP", file.archive_keep)?,
        };
        if all.archive.is_none() && all != Self::default() {
            return Err(ClusterError::new(ErrorCode::Usage, "the archive's settings need --archive"));
        }
        if [all.archive_interval, all.archive_full_interval]
            .into_iter()
            .flatten()
            .any(|interval| Duration::from(interval) < INTERVAL_MIN)
        {
            return Err(ClusterError::new(
                ErrorCode::Usage,
                format!("--archive-interval and --archive-full-interval are at least {INTERVAL_MIN:?}"),
            ));
        }
        Ok(all)
    }

    pub(crate) fn open(&self) -> Result<Option<ArchiveConfig>, ClusterError> {
        let Some(url) = &self.archive else { return Ok(None) };
        Ok(Some(ArchiveConfig {
            store: open::store(url, KeyFile::Recipients(self.archive_recipients_file.as_deref()))?,
            interval: self.archive_interval.map_or(Duration::from_secs(3), Into::into),
            full_interval: self.archive_full_interval.map_or(Duration::from_hours(24), Into::into),
            keep: self.archive_keep.map(Into::into),
        }))
    }
}
