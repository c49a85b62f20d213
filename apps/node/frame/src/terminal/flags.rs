//! The flags of all commands, and the parsers of common values.

use std::{path::PathBuf, time::Duration};

use aether_mesh::PeerId;
use clap::{Args, ValueEnum};

use crate::settings::{Override, Schema, SettingsError, Sources};

/// Flags shared by all commands.
#[derive(Debug, Args)]
pub struct Common {
    /// Config file [default: $XDG_CONFIG_HOME/aether/config.toml, if it exists]
    #[arg(long, global = true, value_name = "FILE", env = "AETHER_CONFIG")]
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

pub fn time(text: &str) -> Result<Duration, humantime::DurationError> {
    humantime::parse_duration(text)
}

/// Parses a flag that takes bytes, as the settings do: `4096`, `500MB`, `8GiB`.
pub fn size(text: &str) -> Result<u64, String> {
    crate::settings::parse_size(text)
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

/// Parses a node's id.
pub fn peer(text: &str) -> Result<PeerId, &'static str> {
    text.parse().map_err(|_| "expected a whole peer id such as 12D3KooW…, as `aether peers` lists")
}
