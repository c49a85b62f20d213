//! Authentication and transport security of the API.

mod tls;
mod tokens;

use std::{
    path::{Path, PathBuf},
    process::Output,
};

pub(crate) use self::tls::Authority;
use crate::support::{aether, data, output, stderr, stdout};

/// Issues an API token for the node in this home folder.
pub(crate) fn token(home: &Path, role: &str) -> String {
    let made = output(aether(home).args(["api", "token", "--role", role]));
    assert!(made.status.success(), "{}", stderr(&made));
    assert!(stderr(&made).contains("revoke     aether api revoke 12D3KooW"), "{}", stderr(&made));
    stdout(&made).trim().to_owned()
}

/// Runs a command in a fresh home folder, so that it knows the node only from its flags.
fn elsewhere(arguments: &[&str]) -> Output {
    let home = tempfile::tempdir().expect("there is room");
    output(aether(home.path()).args(arguments))
}

/// Returns the path of a node's self-signed certificate.
fn own_certificate(home: &Path) -> PathBuf {
    data(home).join("api-tls.pem")
}
