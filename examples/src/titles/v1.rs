//! Version 1: a name belongs to whoever registers it first.

use aether_ledger::{Address, Application, Host};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    Register { name: String },
    Transfer { name: String, to: Address },
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Title {
    pub(crate) owner: Address,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the name is taken")]
    Taken,
    #[error("the title is not yours")]
    NotYours,
}

pub(crate) fn row(name: &str) -> Vec<u8> {
    format!("title/{name}").into_bytes()
}

pub(crate) struct Titles;

impl Application for Titles {
    type Call = Call;
    type Error = Refusal;

    fn execute(&self, call: Call, host: &mut Host<'_>) -> Result<(), Refusal> {
        let sender = *host.sender();
        match call {
            Call::Register { name } => match host.read::<Title>(&row(&name)) {
                Some(_) => return Err(Refusal::Taken),
                None => host.write(&row(&name), &Title { owner: sender }),
            },
            Call::Transfer { name, to } => match host.read::<Title>(&row(&name)) {
                Some(title) if title.owner == sender => {
                    host.write(&row(&name), &Title { owner: to });
                }
                _ => return Err(Refusal::NotYours),
            },
        }
        Ok(())
    }
}
