//! Wall clock jumps, injected with libfaketime. Monotonic clocks are not affected.

use std::{fs, path::PathBuf, process::Command};

use anyhow::{Context as _, Result, ensure};

use crate::cluster::Node;

/// The environment variable that turns clock jumps on.
const VARIABLE: &str = "AETHER_CLOCK_JUMPS";

/// The library that sets the nodes' clocks.
pub(super) struct Clocks {
    library: String,
}

impl Clocks {
    /// Finds the library, if the environment asks for clock jumps.
    pub(super) fn from_env() -> Result<Option<Self>> {
        if std::env::var_os(VARIABLE).is_none_or(|value| value.is_empty() || value == "0") {
            return Ok(None);
        }
        let ask = ["-m", "-f", "+0", "printenv", "LD_PRELOAD"];
        let found = Command::new("faketime").args(ask).output();
        let found = found.with_context(|| format!("{VARIABLE} needs the program faketime"))?;
        ensure!(found.status.success(), "faketime did not report its library");
        Ok(Some(Self { library: String::from_utf8(found.stdout)?.trim().to_owned() }))
    }

    /// Returns the environment variables that let [`set`] control a node's clock.
    pub(super) fn settings(&self, node: &Node) -> [(&'static str, String); 6] {
        [
            ("LD_PRELOAD", self.library.clone()),
            ("FAKETIME_TIMESTAMP_FILE", file(node).display().to_string()),
            ("FAKETIME_CACHE_DURATION", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("FAKETIME_FORCE_MONOTONIC_FIX", "0".to_owned()),
            ("NO_FAKE_STAT", "1".to_owned()),
        ]
    }
}

fn file(node: &Node) -> PathBuf {
    node.log.with_extension("clock")
}

/// Sets a node's clock this many seconds ahead of real time. Takes effect within two seconds.
pub(super) fn set(node: &Node, seconds: i64) -> Result<()> {
    let new = node.log.with_extension("clock.new");
    fs::write(&new, format!("{seconds:+}\n"))?;
    Ok(fs::rename(new, file(node))?)
}
