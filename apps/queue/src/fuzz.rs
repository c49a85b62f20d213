//! What the targets in `fuzz/` call. It is compiled only by `testnet/fuzz.sh`.

use std::io::Cursor;

use aether_consensus::raft::backup::Encoder;

pub use crate::{
    beanstalkd::fuzz::beanstalkd,
    faktory::fuzz::faktory,
    machine::fuzz::entry,
    nats::fuzz::{jetstream, nats},
    tasks::fuzz::gateway,
};
use crate::{
    broker::Backup,
    model::{schedule::Schedule, task::TaskSpec},
};

/// Checks a backup: the input as it is, and as a part with the right checksum.
pub fn backup(data: &[u8]) {
    if data.is_empty() {
        return;
    }
    let (mut encoder, start) = Encoder::start("aether queue backup 1", &[]);
    let file = [start, encoder.part(data), encoder.finish()].concat();
    for bytes in [data, &file] {
        let _ = Backup::check(Cursor::new(bytes));
    }
}

/// Parses a cron expression, with its time zone on a second line.
pub fn schedule(data: &[u8]) {
    const NOW: u64 = 1_800_000_000_000;
    let Ok(text) = str::from_utf8(data) else { return };
    let (cron, zone) = text.split_once('\n').unwrap_or((text, "UTC"));
    let mut schedule = Schedule::new(cron, TaskSpec::new("queue", ""));
    schedule.zone = zone.to_owned();
    if let Ok(preview) = schedule.preview(NOW, 1) {
        assert!(preview.next.iter().all(|(time, _)| *time > NOW));
    }
}
