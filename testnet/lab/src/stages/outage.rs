//! All members of a key-value store are repeatedly killed at once with SIGKILL, at random moments
//! under load. The store recovers automatically. Clients retry their pending requests, and their
//! histories show that no acknowledged write is lost or applied twice.

use std::time::Duration;

use anyhow::Result;

use crate::{
    lab::{Lab, now},
    report::float,
    store::{Load, Members, Subject, trial},
};

const STAGE: &str = "outage";

/// The number of kills, unless [`super::KILLS_VARIABLE`] overrides it.
const KILLS: usize = 3;
/// Each kill comes after at most `MAX_ANSWERS` responses plus `MAX_DELAY` milliseconds.
const MAX_ANSWERS: usize = 200;
const MAX_DELAY: usize = 100;

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let kills = super::kills(KILLS)?;
    println!("  kill -9 of all members at once, {kills} times");
    trial(lab, (STAGE, Subject::Store), async |members, load| kill_all(members, load, kills).await)
        .await
}

async fn kill_all(members: &mut Members<'_>, load: &Load, kills: usize) -> Result<()> {
    let (all, mut slowest) = (members.nodes().collect::<Vec<_>>(), Duration::ZERO);
    for _ in 0..kills {
        load.advance(members.lab.draw(MAX_ANSWERS)).await;
        let delay = Duration::from_millis(u64::try_from(members.lab.draw(MAX_DELAY))?);
        tokio::time::sleep(delay).await;
        members.kill(&all)?;
        let jumping = all[members.lab.draw(all.len())];
        members.jump_clock(jumping)?;
        let started = now();
        members.restart(&all).await?;
        load.advance(1).await;
        slowest = slowest.max(started.elapsed());
    }
    members.lab.report.measure(STAGE, "kills of all members", float(kills), "");
    members.lab.report.time(STAGE, "longest until it goes on by itself", slowest);
    Ok(())
}
