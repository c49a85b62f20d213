//! All members of a key-value store are repeatedly killed at once with SIGKILL, at random moments
//! under load. The store recovers automatically. Clients retry their pending requests, and their
//! histories show that no acknowledged write is lost or applied twice.

use std::{thread, time::Duration};

use anyhow::Result;

use super::{Options, members::Members};
use crate::clock::real;

/// Each kill comes after at most `MAX_ANSWERS` responses plus `MAX_DELAY` milliseconds.
const MAX_ANSWERS: usize = 200;
const MAX_DELAY: usize = 100;

pub(crate) fn kill_all(members: &mut Members<'_>, options: &Options) -> Result<()> {
    println!("  kill -9 of all members at once, {} times", options.kills);
    members.last_fault = "a kill of all members".to_owned();
    let all = members.all.clone();
    let mut slowest = Duration::ZERO;
    for _ in 0..options.kills {
        members.load.advance(members.dice.below(MAX_ANSWERS))?;
        thread::sleep(members.dice.millis(MAX_DELAY));
        members.kill(&all)?;
        let jumping = members.dice.pick(&all);
        members.jump_clock(jumping)?;
        let began = real();
        members.restart(&all)?;
        members.load.advance(1)?;
        slowest = slowest.max(real() - began);
    }
    members.fleet.count("kills of all members", options.kills);
    members.fleet.time("longest until it goes on by itself", slowest);
    Ok(())
}
