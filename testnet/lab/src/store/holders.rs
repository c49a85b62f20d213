//! Clients that acquire leases, renew them a few times, and wait for them to expire.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use anyhow::Result;
use serde_json::json;

use super::{
    endpoints::{Endpoints, number},
    lease::Lease,
};
use crate::lab::now;

/// The time to live: the shortest that the store grants.
const TTL: Duration = Duration::from_secs(2);
const MAX_RENEWALS: usize = 3;
/// The interval at which a holder asks whether its lease still exists.
const POLL: Duration = Duration::from_millis(100);

/// The leases that have expired.
#[derive(Default)]
pub(super) struct Holders(RefCell<Vec<Lease>>);

impl Holders {
    pub(super) fn take(&self) -> Vec<Lease> {
        self.0.take()
    }

    /// Runs one client. Returns only after its last lease has expired.
    pub(super) async fn run(&self, endpoints: &Endpoints, is_over: &Cell<bool>) -> Result<()> {
        while !is_over.get() {
            let lease = hold(endpoints, is_over).await?;
            self.0.borrow_mut().push(lease);
        }
        Ok(())
    }
}

async fn hold(endpoints: &Endpoints, is_over: &Cell<bool>) -> Result<Lease> {
    let started = now();
    let grant =
        endpoints.call(None, ("lease/grant", json!({ "TTL": TTL.as_secs() })), None).await?;
    let (id, mut renewals) = (json!({ "ID": grant.body["ID"] }), vec![grant.sent - started]);
    let (wanted, mut due) = (endpoints.draw(MAX_RENEWALS + 1), Duration::ZERO);
    loop {
        tokio::time::sleep(POLL).await;
        let is_due = started.elapsed() > due && renewals.len() <= wanted && !is_over.get();
        if is_due {
            let renewal = endpoints.call(None, ("lease/keepalive", id.clone()), None).await?;
            if number::<i64>(&renewal.body["result"]["TTL"])? <= 0 {
                break;
            }
            let sent = renewal.sent - started;
            renewals.push(sent);
            // Some renewals race with the expiry.
            due = sent + TTL * u32::try_from(3 + endpoints.draw(9))? / 10;
        } else {
            let left = endpoints.call(None, ("lease/timetolive", id.clone()), None).await?;
            if number::<i64>(&left.body["TTL"])? < 0 {
                break;
            }
        }
    }
    Ok(Lease { ttl: TTL, renewals, gone: started.elapsed() })
}
