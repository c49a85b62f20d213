//! Tests of the store's public API, on a real disk, with injected faults.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

mod commit;
mod crash;
mod cut;
mod erasure;
mod faults;
mod folder;
mod logs;
mod lookups;
mod marker;
mod recovery;
mod spare;
mod synced;
mod throttle;

use std::{error::Error, path::Path};

use aether_store::{Faults, Options, Store};

/// Opens a store with fault injection.
fn open(folder: &Path) -> (Store, Faults) {
    let faults = Faults::new();
    let options = Options { faults: Some(faults.clone()), ..Options::default() };
    (Store::open(folder, options).unwrap(), faults)
}

/// Formats an error and all its causes.
fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text = format!("{text}: {error}");
        source = error.source();
    }
    text
}
