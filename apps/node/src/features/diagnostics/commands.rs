//! `aether debug`.

use super::cli::DebugArgs;
use crate::terminal::Common;

pub(crate) async fn debug(_common: &Common, _args: DebugArgs) -> anyhow::Result<()> {
    std::future::ready(Ok(())).await
}
