//! The emulated links, which `link.py` provides.

use std::{path::Path, time::Duration};

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::process::output_within;

/// A kind of link between hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Link {
    Home,
    Far,
    Mobile,
}

impl Link {
    pub(super) const ALL: [Self; 3] = [Self::Home, Self::Far, Self::Mobile];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Home => "home",
            Self::Far => "far",
            Self::Mobile => "mobile",
        }
    }

    /// Returns the rate of each host's uplink.
    const fn megabits(self) -> f64 {
        match self {
            Self::Home => 10.0,
            Self::Far => 200.0,
            Self::Mobile => 2.0,
        }
    }

    pub(super) const fn round_trip_ms(self) -> f64 {
        match self {
            Self::Home => 30.0,
            Self::Far => 50.0,
            Self::Mobile => 150.0,
        }
    }

    const fn loss(self) -> f64 {
        match self {
            Self::Home => 0.0,
            Self::Far => 0.001,
            Self::Mobile => 0.01,
        }
    }

    /// Returns the bytes that fill an uplink for some time.
    pub(super) fn bytes_in(self, time: Duration) -> u64 {
        (self.megabits() * 125_000.0 * time.as_secs_f64()) as u64
    }

    pub(super) fn describe(self) -> String {
        let lost = 100.0 * self.loss();
        format!("{} Mbit/s, {} ms, {lost} % lost", self.megabits(), self.round_trip_ms())
    }

    /// Runs a workload's trial in a fresh process of this program, behind the link.
    pub(super) async fn run<S: DeserializeOwned>(
        self,
        deadline: Duration,
        work: &str,
        trial: &impl Serialize,
        seed: u64,
    ) -> anyhow::Result<S> {
        // With a process namespace, all members end with a run that is killed.
        let namespaces = ["--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"];
        let python = ["python3", "-c", include_str!("link.py")];
        let mut arguments: Vec<_> =
            namespaces.into_iter().chain(python).map(str::to_owned).collect();
        let numbers = [self.round_trip_ms(), self.loss(), self.megabits(), seed as f64];
        arguments.extend(numbers.map(|number| number.to_string()));
        arguments.push(std::env::current_exe()?.display().to_string());
        arguments.extend([work.to_owned(), "--trial".to_owned(), serde_json::to_string(trial)?]);
        output_within(deadline, Path::new("unshare"), &arguments).await
    }
}

/// Returns the bytes that have crossed a link to a device. `process` has the device, or is `self`.
pub(super) fn carried_bytes(process: &str, device: &str) -> anyhow::Result<u64> {
    let devices = std::fs::read_to_string(format!("/proc/{process}/net/dev"))?;
    let name = format!("{device}:");
    let counters = devices.lines().find_map(|line| line.trim_start().strip_prefix(&name));
    let bytes = counters.and_then(|counters| counters.split_whitespace().next());
    Ok(bytes.ok_or_else(|| anyhow::anyhow!("this trial must run behind the link"))?.parse()?)
}
