//! `aether-chaos`: exits with 1 if a seed has failed, and with 2 if none could be tried.

use std::process::ExitCode;

use aether_chaos::Search;
use clap::Parser as _;

fn main() -> ExitCode {
    match Search::parse().run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}
