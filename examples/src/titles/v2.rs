//! Version 2: a title ends after a year, unless it is renewed.

use aether_ledger::{Address, Application, Host};
use serde::{Deserialize, Serialize};

use crate::v1::{self, Refusal, row};

/// The term of a title, in milliseconds.
pub(crate) const YEAR: u64 = 365 * 86_400_000;

#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    Register { name: String },
    Transfer { name: String, to: Address },
    Renew { name: String },
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Title {
    pub(crate) owner: Address,
    pub(crate) until: u64,
}

pub(crate) struct Titles;

impl Application for Titles {
    type Call = Call;
    type Error = Refusal;

    const RULES: u32 = 2;

    fn introduced_in(&self, call: &Call) -> u32 {
        if matches!(call, Call::Renew { .. }) { 2 } else { 1 }
    }

    fn migrate(&self, from: u32, host: &mut Host<'_>) -> Result<(), Refusal> {
        if from < 2 {
            let until = host.block().time + YEAR;
            for (key, v1::Title { owner }) in host.read_all(b"title/") {
                host.write(&key, &Title { owner, until });
            }
        }
        Ok(())
    }

    fn execute(&self, call: Call, host: &mut Host<'_>) -> Result<(), Refusal> {
        match (host.rules(), call) {
            (1, Call::Register { name }) => v1::Titles.execute(v1::Call::Register { name }, host),
            (1, Call::Transfer { name, to }) => {
                v1::Titles.execute(v1::Call::Transfer { name, to }, host)
            }
            (_, call) => execute_with_terms(&call, host),
        }
    }
}

fn execute_with_terms(call: &Call, host: &mut Host<'_>) -> Result<(), Refusal> {
    let (Call::Register { name } | Call::Transfer { name, .. } | Call::Renew { name }) = call;
    let now = host.block().time;
    let sender = *host.sender();
    let held = host.read::<Title>(&row(name)).filter(|title| title.until > now);
    let title = match (call, held) {
        (Call::Register { .. }, None) => Title { owner: sender, until: now + YEAR },
        (Call::Register { .. }, Some(_)) => return Err(Refusal::Taken),
        (Call::Transfer { to, .. }, Some(held)) if held.owner == sender => {
            Title { owner: *to, ..held }
        }
        (Call::Renew { .. }, Some(held)) if held.owner == sender => {
            Title { until: now + YEAR, ..held }
        }
        _ => return Err(Refusal::NotYours),
    };
    host.write(&row(name), &title);
    Ok(())
}
