//! `aether-chaos`: exits with 1 if a seed or scenario has failed, with 77 if the machine lacks a
//! tool, and with 2 if nothing could be tried for another reason.

use std::process::ExitCode;

use aether_chaos::{MissingTool, Search};
use clap::Parser as _;

fn main() -> ExitCode {
    match Search::parse().run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(if error.is::<MissingTool>() { 77 } else { 2 })
        }
    }
}
