//! What a run needs of the machine, and the names under which it reports going without.

use std::{fmt, path::Path, process::Command};

use anyhow::{Result, ensure};

use crate::{machine::Account, process::tool, sandbox};

/// The error of a run that this machine lacks a tool for.
#[derive(Debug)]
pub struct MissingTool(&'static str);

impl fmt::Display for MissingTool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Need {
    name: &'static str,
    reason: &'static str,
    is_met: fn() -> bool,
}

pub(crate) const LINUX: Need = Need {
    name: "chaos/linux",
    reason: "trying seeds needs Linux: on this system, only --plans works",
    is_met: || cfg!(target_os = "linux"),
};
pub(crate) const NAMESPACES: Need = Need {
    name: "chaos/namespaces",
    reason: "cuts, narrow links, full disks, edges and private meshes need iproute2, nftables, \
             and either root or user namespaces",
    is_met: || sandbox::enter(Path::new("true")).is_some(),
};
pub(crate) const CLOCKS: Need = Need {
    name: "chaos/clocks",
    reason: "wrong clocks need faketime",
    is_met: || Command::new("faketime").arg("--version").output().is_ok(),
};
pub(crate) const USERS: Need = Need {
    name: "chaos/users",
    reason: "only root can give each account a user of its own",
    is_met: || {
        let nobody = Account { home: "/".into(), user: Some(65_534) };
        nobody.apply(&mut Command::new("true")).status().is_ok()
    },
};
pub(crate) const PEBBLE: Need = Need {
    name: "chaos/pebble",
    reason: "edges need pebble, the test authority: install it",
    is_met: || Command::new("pebble").arg("-help").output().is_ok(),
};
pub(crate) const STRACE: Need = Need {
    name: "chaos/strace",
    reason: "slow and failing disks need strace, and permission to use it",
    is_met: || tool("strace", &["-qq", "-o", "/dev/null", "true"]).is_ok(),
};

impl Need {
    /// Reports that the run goes on without this.
    pub(crate) fn omit(self) {
        aether_checks::omit(self.name, self.reason);
    }

    /// Returns whether the machine has this, and reports an omission if it hasn't.
    pub(crate) fn check(self) -> bool {
        let is_met = (self.is_met)();
        if !is_met {
            self.omit();
        }
        is_met
    }

    /// Fails with [`MissingTool`] if the machine lacks this.
    pub(crate) fn require(self) -> Result<()> {
        ensure!(self.check(), MissingTool(self.reason));
        Ok(())
    }
}
