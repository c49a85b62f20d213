//! An application in two versions, for the tests of the kit.

use aether_ledger::{Application, GenesisConfig, Host, Prices, Testbed};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Count,
    Refuse {
        work: u64,
    },
    /// Since version 2.
    Reset,
}

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("no")]
pub(crate) struct No;

/// Counts calls. From version 2 on, the count is stored as text and costs more.
pub(crate) struct Notary<const RULES: u32>;

impl<const RULES: u32> Application for Notary<RULES> {
    type Call = Call;
    type Error = No;

    const RULES: u32 = RULES;
    const STRICT_FROM: Option<u32> = Some(2);

    fn introduced_in(&self, call: &Call) -> u32 {
        if matches!(call, Call::Reset) { 2 } else { 1 }
    }

    fn cost_under(&self, call: &Call, rules: u32) -> u64 {
        if let Call::Refuse { work } = call { *work } else { rules.into() }
    }

    fn init(&self, host: &mut Host<'_>) -> Result<(), No> {
        if host.rules() == 1 {
            host.write(b"count", &0)
        } else {
            host.write(b"count", &"")
        }
        Ok(())
    }

    fn migrate(&self, from: u32, host: &mut Host<'_>) -> Result<(), No> {
        if from < 2 {
            let count = host.read(b"count").ok_or(No)?;
            host.write(b"count", &"|".repeat(count));
        }
        Ok(())
    }

    fn begin_block(&self, host: &mut Host<'_>) -> Result<(), No> {
        host.put(b"before", host.get(b"count").ok_or(No)?);
        Ok(())
    }

    fn end_block(&self, host: &mut Host<'_>) -> Result<(), No> {
        host.put(b"after", host.get(b"count").ok_or(No)?);
        Ok(())
    }

    fn execute(&self, call: Call, host: &mut Host<'_>) -> Result<(), No> {
        match call {
            Call::Count if host.rules() == 1 => {
                host.write(b"count", &(host.read::<u64>(b"count").ok_or(No)? + 1));
            }
            Call::Count => host.write(b"count", &(host.read::<String>(b"count").ok_or(No)? + "|")),
            Call::Reset => host.write(b"count", &""),
            Call::Refuse { .. } => {
                host.remove(b"count");
                return Err(No);
            }
        }
        Ok(())
    }
}

/// Three users with 1,000 coins. A call costs 10 coins and its work, and a block has 100 units.
pub(crate) fn config() -> GenesisConfig {
    GenesisConfig {
        prices: Prices { base: 10, byte: 0, work: 1, most_work: 100 },
        accounts: (0..3).map(|user| (Testbed::address(user), 1000)).collect(),
        ..GenesisConfig::default()
    }
}
