//! Runs a command's future to its end.

use std::{
    io,
    pin::{Pin, pin},
};

use tokio::runtime::Runtime;

/// A command of any type, so that the runtime's code is compiled once for all of them.
type Command<'a> = Pin<&'a mut dyn Future<Output = anyhow::Result<()>>>;

pub fn runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build()
}

pub fn block_on(command: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    run(pin!(command), drop)
}

/// Runs a command without waiting for a thread that is blocked on stdin, which can't be cancelled.
pub fn block_on_stdin(command: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    run(pin!(command), Runtime::shutdown_background)
}

fn run(command: Command<'_>, shut_down: fn(Runtime)) -> anyhow::Result<()> {
    let runtime = runtime()?;
    let result = runtime.block_on(command);
    shut_down(runtime);
    result
}
