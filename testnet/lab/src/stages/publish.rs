//! All nodes publish lines of the input: first concurrently to measure throughput, then one message
//! at a time to measure latency. Every other node receives each message exactly once.

use anyhow::Result;

use crate::{
    lab::Lab,
    report::{float, percentile},
};

const STAGE: &str = "publish";

/// Lines per node. With 50 nodes this makes a quarter of a million deliveries.
const LINES: usize = 100;

/// The number of individually timed messages.
const TIMED: usize = 100;

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    lab.exchange(STAGE, LINES).await?;
    let mut times = Vec::with_capacity(TIMED);
    for round in 0..TIMED {
        match lab.time_one(round % lab.nodes()).await? {
            Some(time) => times.push(time),
            // A lost message may block all later ones, so don't wait for more timeouts.
            None => break,
        }
    }
    lab.report.check(STAGE, "timed deliveries", float(times.len()), "", times.len() == TIMED);
    for percent in [50, 99] {
        let metric = format!("publish to last reader, p{percent}");
        let millis = percentile(&times, percent).as_secs_f64() * 1000.0;
        lab.report.measure(STAGE, &metric, millis, "ms");
    }
    Ok(())
}
