//! A panic in each piece of code that an application gives to a ledger.

use std::{error::Error, fmt};

use aether_consensus::{Charter, FoundingError, Options};
use aether_ledger::{
    Application, Bounds, Host, Ledger, Mempool, Setup, Signers, Testbed, TestbedError, Transaction,
};
use serde::{Deserialize, Deserializer, Serialize};

use crate::upgrades::{found, open};

const IN_CALLS: [&str; 8] =
    ["decode", "introduced_in", "cost", "execute", "drop", "display", "debug", "source"];

/// Names the callback that panics over it.
#[derive(Serialize)]
struct Call(String);

impl<'de> Deserialize<'de> for Call {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from).inspect(|place| assert_ne!(place, "decode")).map(Self)
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        assert_ne!(self.0, "drop");
    }
}

struct Unprintable(String);

impl fmt::Display for Unprintable {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        assert_ne!(self.0, "display");
        Ok(())
    }
}

impl fmt::Debug for Unprintable {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        assert_ne!(self.0, "debug");
        Ok(())
    }
}

impl Error for Unprintable {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        assert_ne!(self.0, "source");
        None
    }
}

/// Names the hooks that panic.
struct Panics(&'static str);

impl Panics {
    fn hook(&self, name: &str, host: &mut Host<'_>) -> Result<(), Unprintable> {
        host.write(name.as_bytes(), &true);
        assert!(!self.0.contains(name));
        Ok(())
    }
}

impl Application for Panics {
    type Call = Call;
    type Error = Unprintable;

    const RULES: u32 = 2;

    fn introduced_in(&self, call: &Call) -> u32 {
        assert_ne!(call.0, "introduced_in");
        1
    }

    fn cost(&self, call: &Call) -> u64 {
        assert_ne!(call.0, "cost");
        1
    }

    fn execute(&self, call: Call, _: &mut Host<'_>) -> Result<(), Unprintable> {
        assert_ne!(call.0, "execute");
        if call.0.is_empty() { Ok(()) } else { Err(Unprintable(call.0.clone())) }
    }

    fn init(&self, host: &mut Host<'_>) -> Result<(), Unprintable> {
        self.hook("init", host)
    }

    fn migrate(&self, _: u32, host: &mut Host<'_>) -> Result<(), Unprintable> {
        self.hook("migrate", host)
    }

    fn begin_block(&self, host: &mut Host<'_>) -> Result<(), Unprintable> {
        self.hook("begin_block", host)
    }

    fn end_block(&self, host: &mut Host<'_>) -> Result<(), Unprintable> {
        self.hook("end_block", host)
    }
}

#[test]
fn in_a_block_each_panic_refuses_its_call() {
    let mut net = Testbed::new(|| Panics(""), 2, Setup::new());
    for (nonce, place) in (1..).zip(IN_CALLS) {
        assert!(net.call(0, &place).unwrap_err().to_string().contains("panicked"), "{place}");
        assert_eq!(net.account(&Testbed::address(0)).nonce, nonce);
    }
}

#[test]
fn a_block_hook_that_panics_changes_nothing() {
    for name in ["begin_block", "end_block"] {
        let mut net = Testbed::new(move || Panics(name), 2, Setup::new().rules(1));
        assert!(matches!(net.upgrade(2), Err(TestbedError::Hook { hook, .. }) if hook == name));
        net.call(0, &"").unwrap_err();
        assert_eq!(net.account(&Testbed::address(0)).nonce, 1);
        assert_eq!((net.read::<bool>(name.as_bytes()), net.rules()), (None, 2));
    }
}

#[tokio::test]
async fn a_validator_and_its_mempool_survive_each_panic() {
    let (nodes, genesis) = found(1).await;
    let group = open(&nodes[0], &genesis, Panics("begin_block end_block")).await;
    let mempool = Mempool::open(group.clone(), Bounds::default()).await.unwrap();
    let signed = |user, place: &str| {
        let key = Testbed::key(user);
        let mut sent =
            Transaction::new(&group.id(), Signers::one(key.public()), 0, &place).unwrap();
        sent.sign(&group.id(), &key).unwrap();
        sent
    };
    for (user, place) in (1..).zip(IN_CALLS) {
        let at_door = mempool.submit(signed(user, place)).await.unwrap_err().to_string();
        let in_group = match group.submit(&signed(user, place)).await {
            Ok(applied) => applied.reply.unwrap_err().to_string(),
            Err(error) => error.to_string(),
        };
        assert!(at_door.contains("panicked") && in_group.contains("panicked"), "{place}");
    }
    mempool.submit(signed(0, "")).await.unwrap().wait().await.unwrap();

    let charter = Charter::new("never", 1);
    let never = Ledger::found(&nodes[0], charter, Setup::new(), Panics("init"), Options::default());
    assert!(matches!(never.await, Err(FoundingError::Machine(_))));
}
