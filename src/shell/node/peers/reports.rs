//! Health reports on the stream to a peer, and the round trip that they measure.
//!
//! As in RTCP, each report has a timestamp of its sender's clock, and echoes one of the other side with the time for which it was
//! held. So no report needs an answer, and on an idle stream it joins a heartbeat's frame. It travels as a forward with id 0,
//! because the released frame type can get no new field.

use std::{mem, ops::RangeInclusive, time::Duration};

use bytes::Bytes;
use kotoba_db_cluster_proto::v1;
use kotoba_placement::capacity::Capacity;
use kotoba_placement::health::{LinkSample, Report};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// The id of the forward that carries a report. The ids of writes begin at 1.
pub(super) const REPORT_ID: u64 = 0;
/// Frames per tick of a stream that carries only heartbeats. On a busier one a report leaves at once: the next frame would be a
/// reply, sent just when a starved peer happens to run.
const IDLE_FRAMES: RangeInclusive<u32> = 2..=6;
/// Bytes between two reports above which reports may have to queue: one tick at 4 Mbit/s.
const BULK_BYTES: usize = 128 << 10;
/// A report of the largest cluster is a quarter of this.
const REPORT_BYTES_MAX: usize = 16 << 10;

#[derive(Serialize, Deserialize)]
struct Header {
    timestamp: Duration,
    /// A timestamp of the receiver, advanced by the time for which the sender held it.
    echo: Option<Duration>,
    is_bulk: bool,
}

/// The reports of one connection.
#[derive(Default)]
pub(super) struct ReportExchange {
    /// When the first report left.
    origin: Option<Instant>,
    outgoing: Option<Bytes>,
    is_urgent: bool,
    /// Frames sent since the last tick.
    frames: u32,
    /// Bytes sent since the last report.
    bytes: usize,
    /// The oldest timestamp that is not echoed yet, and when it arrived.
    to_echo: Option<(Duration, Instant)>,
    sample: LinkSample,
    /// It is encoded after the report, where earlier releases ignore it.
    pub(super) capacity: Option<Capacity>,
}

impl ReportExchange {
    /// Queues an encoded [`Report`], replacing an earlier one.
    pub(super) fn push(&mut self, report: Bytes) {
        let is_idle = IDLE_FRAMES.contains(&mem::take(&mut self.frames));
        self.is_urgent = self.outgoing.replace(report).is_some() || !is_idle;
    }

    /// Whether a report needs a frame of its own.
    pub(super) const fn is_urgent(&self) -> bool {
        self.is_urgent
    }

    /// Whether reports measure this connection's round trip.
    pub(super) const fn has_begun(&self) -> bool {
        self.origin.is_some()
    }

    /// The report to add to the outgoing frame.
    pub(super) fn take(&mut self, frame_bytes: usize, now: Instant) -> Option<v1::Forward> {
        self.bytes = self.bytes.saturating_add(frame_bytes);
        self.sample.is_bulk |= self.bytes >= BULK_BYTES;
        self.frames = self.frames.saturating_add(u32::from(!mem::take(&mut self.is_urgent)));
        let report = self.outgoing.take()?;
        let header = Header {
            timestamp: now - *self.origin.get_or_insert(now),
            echo: self.to_echo.take().map(|(timestamp, arrived)| timestamp.saturating_add(now - arrived)),
            is_bulk: mem::take(&mut self.bytes) >= BULK_BYTES,
        };
        let mut command = postcard::to_vec(&header).expect("plain data always encodes");
        command.extend_from_slice(&report);
        Some(v1::Forward { id: REPORT_ID, partition: 0, command: command.into() })
    }

    /// `None`: the bytes are malformed.
    pub(super) fn receive(&mut self, bytes: &[u8], now: Instant) -> Option<()> {
        let ((header, report), rest): ((Header, Report), _) =
            postcard::take_from_bytes(&bytes[..bytes.len().min(REPORT_BYTES_MAX)]).ok()?;
        self.capacity = postcard::from_bytes(rest).unwrap_or(None);
        self.to_echo.get_or_insert((header.timestamp, now));
        let round_trip =
            self.origin.zip(header.echo).map(|(origin, echo)| (now - origin).saturating_sub(echo));
        self.sample.round_trip = self.sample.round_trip.max(round_trip);
        self.sample.is_bulk |= header.is_bulk;
        self.sample.report = Some(report);
        Some(())
    }

    /// The measurements since the last call.
    pub(super) fn take_sample(&mut self) -> LinkSample {
        mem::take(&mut self.sample)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_round_trip_excludes_the_time_that_an_echo_was_held() {
        let start = Instant::now();
        let send = |from: &mut ReportExchange, to: &mut ReportExchange, left, arrived| {
            from.push(postcard::to_vec(&Report::default()).unwrap().into());
            let forward = from.take(0, start + Duration::from_millis(left)).unwrap();
            to.receive(&forward.command, start + Duration::from_millis(arrived)).unwrap();
            to.take_sample().round_trip.map(|took| took.as_millis())
        };
        let (mut a, mut b) = (ReportExchange::default(), ReportExchange::default());
        assert_eq!(send(&mut a, &mut b, 10, 13), None);
        assert_eq!(send(&mut b, &mut a, 200, 204), Some(7));
        assert_eq!(send(&mut a, &mut b, 260, 600), Some(344));
        assert_eq!(send(&mut a, &mut b, 510, 600), None);
        assert_eq!(send(&mut b, &mut a, 700, 701), Some(341), "the report that waited longest counts");
        assert_eq!(a.receive(&[0xff; 3], start), None);
    }
}
