//! Leases. Grants, renewals and expiries all go through the Raft log. Only the timers are local.

use prost::Message as _;

use super::{
    Expiry, Grant,
    rows::{LeaseRow, OVERHEAD, Rows as _, Writer, lease_key, renewal_key},
};
use crate::error::Error;

pub(super) fn grant(writer: &mut Writer<'_, '_>, Grant { id, ttl }: Grant) -> Result<(), Error> {
    if writer.lease(id).is_some() {
        return Err(Error::LeaseExists);
    }
    writer.meta.admit(0)?;
    writer.meta.size += OVERHEAD;
    start(writer, id, ttl);
    Ok(())
}

fn start(writer: &mut Writer<'_, '_>, id: i64, ttl: i64) {
    let renewal = writer.next_serial();
    writer.state.put(&renewal_key(renewal), id.to_be_bytes().to_vec());
    let lease = LeaseRow { ttl, renewal, renewed_at: writer.time };
    writer.state.put(&lease_key(id), lease.encode_to_vec());
}

pub(super) fn renew(writer: &mut Writer<'_, '_>, id: i64) -> Result<(), Error> {
    let lease = writer.lease(id).ok_or(Error::LeaseNotFound)?;
    writer.state.remove(&renewal_key(lease.renewal));
    start(writer, id, lease.ttl);
    Ok(())
}

/// Revokes a lease and deletes its keys in one revision.
pub(super) fn revoke(writer: &mut Writer<'_, '_>, id: i64) -> Result<(), Error> {
    let lease = writer.lease(id).ok_or(Error::LeaseNotFound)?;
    for key in writer.attached(id).collect::<Vec<_>>() {
        if let Some(version) = writer.version(&key) {
            writer.delete(key, version);
        }
    }
    writer.state.remove(&renewal_key(lease.renewal));
    writer.state.remove(&lease_key(id));
    writer.meta.size -= OVERHEAD;
    Ok(())
}

/// Revokes an expired lease. Does nothing if the lease was renewed after the expiry was detected,
/// or if the term has changed: a new leader gives holders time to reconnect.
pub(super) fn expire(writer: &mut Writer<'_, '_>, expiry: Expiry, term: u64) -> Result<(), Error> {
    let is_unrenewed = writer.lease(expiry.id).is_some_and(|lease| lease.renewal == expiry.renewal);
    if is_unrenewed && expiry.term == term { revoke(writer, expiry.id) } else { Ok(()) }
}
