//! How tests choose their size, and report what they leave out.
//!
//! The variables here don't begin with `AETHER_`, because nodes would read them as settings.

use std::{
    env,
    fmt::Display,
    fs::File,
    io::{self, Write},
};

/// Returns `quick`, or `full` if `FULL_SIZE=1` is set, as in the long checks.
pub fn size<T>(quick: T, full: T) -> T {
    if env::var_os("FULL_SIZE").is_some_and(|value| value == "1") { full } else { quick }
}

/// Reports that a test or check leaves something out. Scripts call `omit.sh` instead.
///
/// `name` has no blanks, such as `chaos/clocks`, and `reason` says what is missing. Both are
/// printed, and appended to the file that `OMISSIONS_FILE` names. CI and the long checks read that
/// file, and fail unless the name is allowed.
///
/// # Panics
/// Panics if the file can't be written, since the omission would go unnoticed.
pub fn omit(name: &str, reason: impl Display) {
    let line = format!("{name}: {}\n", reason.to_string().replace('\n', " "));
    // The test harness would hide `eprintln!` in a test that passes.
    io::stderr().write_all(format!("omitted {line}").as_bytes()).ok();
    let Some(path) = env::var_os("OMISSIONS_FILE").filter(|path| !path.is_empty()) else { return };
    let file = File::options().append(true).create(true).open(&path);
    if let Err(error) = file.and_then(|mut file| file.write_all(line.as_bytes())) {
        panic!("failed to write to {}: {error}; correct OMISSIONS_FILE", path.display());
    }
}
