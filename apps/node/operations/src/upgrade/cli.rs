//! Arguments of `aether upgrade`.

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum Upgrade {
    /// Say whether this program opens the data folder, and whether there is a way back
    ///
    /// Run it with the new program before that replaces the old one. It changes nothing, and the
    /// node may be running. Exits with 1 if the formats are unknown, and with 2 if the settings
    /// are invalid.
    Check {
        /// The release to go back to, which can only be the last one [default: 0.1.2]
        #[arg(long, value_name = "RELEASE")]
        to: Option<String>,
    },
}
