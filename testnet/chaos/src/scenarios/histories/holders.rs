//! Clients that acquire leases, renew them a few times, and wait for them to expire.

use std::{iter, thread, time::Duration};

use anyhow::Result;
use serde_json::json;

use super::{
    Fleet,
    load::{Load, number},
};
use crate::{clock::real, proto::lease::Lease};

/// The time to live: the shortest that the store grants.
const TTL: Duration = Duration::from_secs(2);
const MAX_RENEWALS: usize = 3;
/// The interval at which a holder asks whether its lease still exists.
const POLL: Duration = Duration::from_millis(100);

/// Runs one client, and returns its leases once the last has expired.
pub(super) fn run(load: &Load) -> Result<Vec<Lease>> {
    iter::from_fn(|| (!load.is_over()).then(|| hold(load))).collect()
}

pub(super) fn report(fleet: &mut Fleet, leases: &[Lease]) {
    fleet.count("leases that ran out", leases.len());
    fleet.count("renewals", leases.iter().map(|lease| lease.renewals.len() - 1).sum());
    let early = leases.iter().filter(|lease| lease.has_ended_early());
    fleet.none("leases that ended early", early.inspect(|lease| println!("  {lease:?}")).count());
}

fn hold(load: &Load) -> Result<Lease> {
    let grant = load.call(None, ("lease/grant", json!({ "TTL": TTL.as_secs() })), None)?;
    let id = json!({ "ID": grant.body["ID"] });
    let mut renewals = vec![grant.sent];
    let wanted = load.draw(MAX_RENEWALS + 1);
    let mut due = Duration::ZERO;
    loop {
        thread::sleep(POLL);
        let is_due = real() > due && renewals.len() <= wanted && !load.is_over();
        if is_due {
            let renewal = load.call(None, ("lease/keepalive", id.clone()), None)?;
            if number::<i64>(&renewal.body["result"]["TTL"])? <= 0 {
                break;
            }
            renewals.push(renewal.sent);
            // Some renewals race with the expiry.
            due = renewal.sent + TTL * u32::try_from(3 + load.draw(9))? / 10;
        } else {
            let left = load.call(None, ("lease/timetolive", id.clone()), None)?;
            if number::<i64>(&left.body["TTL"])? < 0 {
                break;
            }
        }
    }
    Ok(Lease { ttl: TTL, renewals, gone: real() })
}
