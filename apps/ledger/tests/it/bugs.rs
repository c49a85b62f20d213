//! An application's bugs refuse a call, and leave the ledger running.

use std::convert::Infallible;

use aether_core::SecretKey;
use aether_ledger::{Application, CallError, Host, Refused, Sandbox, Wallet};
use serde::{Deserialize, Serialize};

use crate::upgrades::{found, open};

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Call {
    PanicInCost,
    PanicInExecute,
    WriteKeyOf(usize),
    WriteNumber,
    ReplaceAsText,
    MigrateToText,
}

struct Buggy;

impl Application for Buggy {
    type Call = Call;
    type Error = Infallible;

    fn cost(&self, call: &Call) -> u64 {
        assert_ne!(*call, Call::PanicInCost);
        1
    }

    fn execute(&self, call: Call, host: &mut Host<'_>) -> Result<(), Infallible> {
        match call {
            Call::PanicInCost | Call::PanicInExecute => panic!("a bug"),
            Call::WriteKeyOf(len) => host.put(&vec![0; len], Vec::new()),
            Call::WriteNumber => host.write(b"row", &7),
            Call::ReplaceAsText => {
                let text = host.read::<String>(b"row").unwrap_or_default();
                host.write(b"row", &text);
            }
            Call::MigrateToText => {
                let old = || host.read::<u8>(b"row").map(|number| number.to_string());
                let text = host.read::<String>(b"row").or_else(old).unwrap_or_default();
                host.write(b"row", &text);
            }
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_validator_survives_each_bug() {
    let (nodes, genesis) = found(1).await;
    let group = open(&nodes[0], &genesis, Buggy).await;
    let mut wallet = Wallet::new(group, SecretKey::from_bytes([2; 32]));
    for bug in [Call::PanicInCost, Call::PanicInExecute, Call::WriteKeyOf(1024)] {
        assert!(wallet.call(&bug).await.is_err(), "{bug:?}");
        wallet.call(&Call::WriteKeyOf(1023)).await.unwrap();
    }
    wallet.call(&Call::WriteNumber).await.unwrap();
    let refused = wallet.call(&Call::ReplaceAsText).await;
    assert!(matches!(refused, Err(CallError::Refused(Refused::Misread { .. }))), "{refused:?}");
}

#[test]
fn a_row_that_does_not_decode_is_replaced_only_on_purpose() {
    let mut chain = Sandbox::new(Buggy, [0]);
    let key = chain.key(0);
    chain.call(&key, &Call::WriteNumber).unwrap();
    let misread = Refused::Misread { key: b"row".to_vec() };
    assert_eq!(chain.call(&key, &Call::ReplaceAsText), Err(misread));
    chain.call(&key, &Call::MigrateToText).unwrap();
    chain.call(&key, &Call::ReplaceAsText).unwrap();
    assert_eq!(chain.read::<String>(b"row").as_deref(), Some("7"));
}
