//! A failing `migrate` or `init` can be corrected under the same version.

use aether_consensus::{Genesis, Group};
use aether_ledger::{Application, Host, Ledger, Setup, Testbed, TestbedError, Upgrade, Wallet};
use aether_mesh::Node;

use crate::{
    notary::No,
    upgrades::{found, open},
};

#[derive(Clone, Copy, PartialEq)]
enum Fails {
    Never,
    InInit,
    InMigrate,
    /// In `migrate`, over a row that the upgrade's own call writes.
    Late,
}

impl Application for Fails {
    type Call = bool;
    type Error = No;

    const RULES: u32 = 2;

    fn init(&self, _: &mut Host<'_>) -> Result<(), No> {
        assert!(*self != Self::InInit);
        Ok(())
    }

    fn migrate(&self, _: u32, host: &mut Host<'_>) -> Result<(), No> {
        host.write(b"migrated", &true);
        assert!(*self != Self::Late || host.get(b"late").is_none());
        if *self == Self::InMigrate { Err(No) } else { Ok(()) }
    }

    fn execute(&self, upgrades: bool, host: &mut Host<'_>) -> Result<(), No> {
        host.write(b"late", &true);
        let next = Upgrade { rules: 2, height: host.block().height + 1 };
        if upgrades { host.upgrade(next).map_err(|_| No) } else { Ok(()) }
    }
}

async fn begin(setup: Setup, program: Fails) -> (Node, Genesis, Group<Ledger<Fails>>) {
    let (mut nodes, genesis) = found(1).await;
    let genesis = Genesis { application: setup.encode(), ..genesis };
    let group = open(&nodes[0], &genesis, program).await;
    (nodes.remove(0), genesis, group)
}

async fn works(group: &Group<Ledger<Fails>>, upgrades: bool) -> bool {
    Wallet::new(group.clone(), Testbed::key(0)).call(&upgrades).await.is_ok()
}

async fn has_migrated(group: &Group<Ledger<Fails>>) -> bool {
    assert!(works(group, false).await && works(group, false).await);
    let row = group.query_local(|ledger, view| ledger.row::<bool>(view, b"migrated"));
    row.await.unwrap().unwrap().is_some()
}

#[tokio::test]
async fn no_vote_is_cast_for_a_migration_that_fails() {
    let (node, genesis, group) = begin(Setup::new(), Fails::InMigrate).await;
    let error = Ledger::vote_for_rules(&group, node.secret_key(), 2).await.unwrap_err();
    assert!(error.to_string().contains("`Application::migrate` failed: no"), "{error}");
    assert!(!has_migrated(&group).await);
    group.shutdown().await;
    let group = open(&node, &genesis, Fails::Never).await;
    assert!(Ledger::vote_for_rules(&group, node.secret_key(), 2).await.unwrap());
    assert!(has_migrated(&group).await);
}

#[tokio::test]
async fn a_governed_ledger_waits_for_the_corrected_program() {
    for fault in [Fails::InInit, Fails::InMigrate, Fails::Late] {
        let (node, genesis, group) = begin(Setup::new().governor(Testbed::address(0)), fault).await;
        // The member may halt before it answers.
        works(&group, true).await;
        assert_eq!(works(&group, false).await, fault == Fails::InMigrate);
        group.shutdown().await;
        let group = open(&node, &genesis, Fails::Never).await;
        assert!(has_migrated(&group).await || fault == Fails::InInit);
    }
}

#[test]
fn the_corrected_program_replays_all_blocks() {
    let mut net = Testbed::new(|| Fails::InMigrate, 4, Setup::new().rules(1));
    assert!(matches!(net.upgrade(2), Err(TestbedError::Hook { hook: "migrate", .. })));
    for replica in 0..4 {
        assert_eq!(net.call(0, &false).is_ok(), replica == 3);
        net.install(replica, || Fails::Never).unwrap();
    }
    assert_eq!((net.read(b"migrated"), net.height_of(3)), (Some(true), net.height()));
}
