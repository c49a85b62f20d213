//! The flags of all commands, and the parsers of common values.

use std::{convert::Infallible, path::PathBuf, time::Duration};

use clap::{Args, ValueEnum};

use super::output;
use crate::{
    settings::{Override, Schema, SettingsError, Sources},
    typed,
};

/// The longest time that a flag takes. Every clock can add it.
const MAX_TIME: Duration = Duration::from_secs(10_000 * 31_557_600);

/// Flags shared by all commands.
#[derive(Debug, Args)]
pub struct Common {
    /// Config file [default: $XDG_CONFIG_HOME/aether/config.toml, if it exists]
    #[arg(long, global = true, value_name = "FILE", env = "AETHER_CONFIG")]
    #[cfg_attr(
        windows,
        arg(help = r"Config file [default: %APPDATA%\aether\config.toml, if it exists]")
    )]
    pub config: Option<PathBuf>,
    /// Data folder, which holds the node's key and state
    #[arg(long, global = true, value_name = "FOLDER")]
    pub data: Option<PathBuf>,
    /// Output format
    #[arg(short, long, global = true, value_enum, default_value_t = Output::Table)]
    pub output: Output,
    /// The sections of the config file. Not a flag: the program sets this field after parsing.
    #[arg(skip)]
    pub sections: &'static [Schema],
}

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable.
    Table,
    /// Machine-readable.
    Json,
}

impl Common {
    pub fn data_folder(&self) -> Result<PathBuf, SettingsError> {
        Ok(self.settings()?.node.data)
    }

    /// Loads the settings, without the flags of `aether run`.
    pub fn settings(&self) -> Result<Sources, SettingsError> {
        self.settings_with(Vec::new())
    }

    pub fn settings_with(&self, mut flags: Vec<Override>) -> Result<Sources, SettingsError> {
        let data = self.data.as_ref().map(|data| data.to_string_lossy().into_owned());
        flags.extend(data.map(|data| Override::flag("--data", "data", data)));
        Sources::load(self.sections, self.config.as_deref(), std::env::vars_os(), flags)
    }
}

/// Parses a limit on a size. Scripts may have `1000` for bytes, so that only warns.
pub fn size_limit(text: &str) -> Result<u64, String> {
    let bytes = typed::size(text)?;
    if typed::lacks_unit(text) {
        output::note(&format!("warning: {text} is read as bytes; add a unit, as in {text}GiB"));
    }
    Ok(bytes)
}

/// Parses the length of a list. Elsewhere 0 lifts a limit, so it warns.
pub fn list_limit<T: typed::Whole + From<u8> + PartialEq>(text: &str) -> Result<T, String> {
    let limit = typed::number(text)?;
    if limit == T::from(0) {
        output::note("warning: --limit 0 doesn't lift the limit; give a large number instead");
    }
    Ok(limit)
}

/// Parses how long to wait. Nobody waits for months, so `5M` is refused.
pub fn time(text: &str) -> Result<Duration, String> {
    if typed::has_bare_months(text) {
        return Err("the unit M is ambiguous: write `m` for minutes, or `months`".to_owned());
    }
    lifetime(text)
}

/// Parses how long something lasts. Scripts may have `6M` for months, so that only warns.
pub fn lifetime(text: &str) -> Result<Duration, String> {
    let time = typed::duration(text)?;
    if time > MAX_TIME {
        return Err(format!("time {text:?} is too long: the limit is 10000 years"));
    }
    if typed::has_bare_months(text) {
        output::note(&format!("warning: {text} is read as months; for minutes, write `m`"));
    }
    Ok(time)
}

/// Parses a lifetime that is kept in whole seconds, and so must not be rounded to none.
pub fn whole_lifetime(text: &str) -> Result<Duration, String> {
    match lifetime(text)? {
        time if time.as_secs() == 0 && !time.is_zero() => Err("expected at least 1s".to_owned()),
        time => Ok(time),
    }
}

/// Respells an id. The node says whether it is valid.
pub fn hex_id(text: &str) -> Result<String, Infallible> {
    Ok(typed::hex_id(text))
}

/// Respells a ticket. It never fails, since clap would print the secret.
pub fn ticket(text: &str) -> Result<String, Infallible> {
    Ok(typed::ticket(text))
}
