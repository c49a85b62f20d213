//! Measurements of a file transfer between processes, common to all subjects.
//!
//! The programs in `testnet/peers` that copy a file print a [`Sample`] as JSON.

use serde::{Deserialize, Serialize};

use super::runs::{self, Figure};

const MIB: f64 = 1024.0 * 1024.0;
const GIB: f64 = 1024.0 * MIB;

/// The measurements of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The size of the file, in bytes.
    pub bytes: u64,
    /// Bytes that the downloader received, including protocol but not transport framing.
    pub received: u64,
    /// Whether the received file equals the original.
    pub is_intact: bool,
    /// The time from the first request until the last byte is in the downloader's file.
    pub seconds: f64,
    /// CPU time of all processes during the transfer, in seconds.
    pub cpu_seconds: f64,
    /// Peak resident memory of all processes over the whole run, in bytes.
    pub peak: u64,
}

impl runs::Sample for Sample {
    const TROUBLE: &str = "brought another file";

    fn is_clean(&self) -> bool {
        self.is_intact && self.bytes > 0 && self.received >= self.bytes
    }

    fn summary(&self) -> String {
        let speed = FIGURES[0].2(self);
        format!("{speed:.0} MiB/s, {:.2} CPU s, {} bytes", self.cpu_seconds, self.bytes)
    }
}

/// The metrics reported for a transfer.
pub(super) const FIGURES: [Figure<Sample>; 4] = [
    ("speed", "MiB/s", |sample| sample.bytes as f64 / MIB / sample.seconds),
    ("excess", "% of the file", |sample| {
        100.0 * sample.received.saturating_sub(sample.bytes) as f64 / sample.bytes as f64
    }),
    ("cpu", "s/GiB", |sample| sample.cpu_seconds * GIB / sample.bytes as f64),
    ("memory-peak", "MiB", |sample| sample.peak as f64 / MIB),
];

#[cfg(test)]
mod tests {
    use runs::Sample as _;

    use super::*;

    #[test]
    fn figures_are_for_each_mebibyte_and_gibibyte() {
        let json = r#"{"bytes":1048576,"received":1572864,"is_intact":true,"seconds":0.5,
            "cpu_seconds":0.25,"peak":3145728}"#;
        let sample: Sample = serde_json::from_str(json).unwrap();
        let figures = FIGURES.map(|(name, _, figure)| (name, figure(&sample)));
        let expected = [("speed", 2.0), ("excess", 50.0), ("cpu", 256.0), ("memory-peak", 3.0)];
        assert_eq!(figures, expected);
    }

    #[test]
    fn a_file_that_is_another_does_not_count() {
        let sample = Sample {
            bytes: 10,
            received: 10,
            is_intact: true,
            seconds: 1.0,
            cpu_seconds: 1.0,
            peak: 1,
        };
        assert!(sample.is_clean());
        assert!(!Sample { is_intact: false, ..sample }.is_clean());
        assert!(!Sample { received: 9, ..sample }.is_clean());
    }
}
