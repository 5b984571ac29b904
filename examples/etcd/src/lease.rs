//! The Lease service. Each lease has a timer of the engine, which never fires early, and fires at the same entry on every replica.

use std::time::Duration;

use kotoba_db_cluster::service::{Context, TimerId};
use prost::Message;

use crate::{
    error::{Error, Result},
    mvcc::Mvcc,
    proto::*,
};

/// etcd's bounds in seconds, with its default settings.
const TTL_MIN: i64 = 2;
const TTL_MAX: i64 = 9_000_000_000;

#[derive(Message)]
pub(crate) struct Lease {
    #[prost(int64, tag = 1)]
    id: i64,
    #[prost(int64, tag = 2)]
    ttl: i64,
    /// The time of its expiry on the group's clock.
    #[prost(uint64, tag = 3)]
    deadline_ms: u64,
}

fn lease_row(id: i64) -> Vec<u8> {
    [&b"l"[..], &id.to_be_bytes()].concat()
}

impl Mvcc {
    pub(crate) fn lease(&self, id: i64) -> Result<Option<Lease>> {
        self.store.rows.get(&lease_row(id))
    }

    pub(crate) fn grant(
        &mut self,
        cx: &mut Context<'_, ()>,
        request: &LeaseGrantRequest,
    ) -> Result<LeaseResponse> {
        Error::TtlTooLarge.unless(request.ttl <= TTL_MAX)?;
        // An id from the log's position is not used again, so a client cannot renew a successor of its expired lease.
        let mut id = if request.id == 0 { (cx.position().index.0 << 16).cast_signed() } else { request.id };
        while self.lease(id)?.is_some() {
            Error::LeaseExists.unless(request.id == 0)?;
            id += 1;
        }
        Ok(self.renew(cx, id, request.ttl.max(TTL_MIN)))
    }

    /// A TTL of 0 tells the client that its lease is gone.
    pub(crate) fn keep_alive(&mut self, cx: &mut Context<'_, ()>, id: i64) -> Result<LeaseResponse> {
        Ok(match self.lease(id)? {
            Some(lease) => self.renew(cx, id, lease.ttl),
            None => self.lease_response(id, 0),
        })
    }

    fn renew(&mut self, cx: &mut Context<'_, ()>, id: i64, ttl: i64) -> LeaseResponse {
        let duration = Duration::from_secs(ttl.cast_unsigned());
        cx.set_timer(TimerId(id.cast_unsigned()), duration);
        self.store
            .set(lease_row(id), &Lease { id, ttl, deadline_ms: (cx.now() + duration).as_millis() as u64 });
        self.lease_response(id, ttl)
    }

    /// Ends a lease, and deletes its keys in one revision.
    pub(crate) fn revoke(&mut self, cx: &mut Context<'_, ()>, id: i64) -> Result<HeaderOnly> {
        Error::LeaseNotFound.unless(self.lease(id)?.is_some())?;
        cx.cancel_timer(TimerId(id.cast_unsigned()));
        self.store.remove(lease_row(id));
        for key in self.attached_keys(id)? {
            self.delete_range(&DeleteRangeRequest { key, ..DeleteRangeRequest::default() })?;
        }
        Ok(HeaderOnly { header: self.header() })
    }

    pub(crate) fn time_to_live(
        &self,
        now: Duration,
        request: &LeaseTimeToLiveRequest,
    ) -> Result<LeaseResponse> {
        let Some(lease) = self.lease(request.id)? else { return Ok(self.lease_response(request.id, -1)) };
        let left = Duration::from_millis(lease.deadline_ms).saturating_sub(now).as_secs().cast_signed();
        let keys = if request.keys { self.attached_keys(lease.id)? } else { Vec::new() };
        Ok(LeaseResponse { granted_ttl: lease.ttl, keys, ..self.lease_response(lease.id, left) })
    }

    pub(crate) fn leases(&self) -> Result<LeaseLeasesResponse> {
        let leases = self.store.rows.scan(b"l", b"m")?.map(|row| Ok(Id { id: Lease::decode(row?.1)?.id }));
        Ok(LeaseLeasesResponse { header: self.header(), leases: leases.collect::<Result<_>>()? })
    }

    fn lease_response(&self, id: i64, ttl: i64) -> LeaseResponse {
        LeaseResponse { header: self.header(), id, ttl, ..LeaseResponse::default() }
    }
}
