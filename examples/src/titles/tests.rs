//! Both versions on four replicas in memory, and version 1 on four nodes.

use std::time::Duration;

use aether_ledger::{Cluster, Setup, Testbed, TestbedError};

use crate::{v1, v2};

const ADA: u64 = 0;
const BO: u64 = 1;

#[test]
fn a_name_is_registered_once_despite_faults() -> Result<(), TestbedError> {
    let register = v1::Call::Register { name: "mill".into() };
    let mut net = Testbed::new(|| v1::Titles, 4, Setup::new());
    net.crash(3);
    net.call(ADA, &register)?;
    net.restart(3)?;
    net.cut([0, 1]);
    assert_eq!(net.call(BO, &register), Err(TestbedError::NoQuorum));
    net.heal()?;
    assert_eq!(net.call(BO, &register).unwrap_err().to_string(), "the name is taken");
    Ok(())
}

#[test]
fn a_title_of_version_1_ends_under_version_2() -> Result<(), TestbedError> {
    let register = v1::Call::Register { name: "mill".into() };
    let renew = v2::Call::Renew { name: "mill".into() };
    let mut net = Testbed::new(|| v1::Titles, 4, Setup::new());
    net.call(ADA, &register)?;
    for replica in 0..4 {
        net.install(replica, || v2::Titles)?;
        assert!(matches!(net.call(ADA, &renew), Err(TestbedError::Refused { .. })));
    }
    net.upgrade(2)?;
    net.call(ADA, &renew)?;
    assert_eq!(net.call(BO, &register).unwrap_err().to_string(), "the name is taken");
    net.pass(Duration::from_millis(v2::YEAR))?;
    net.call(BO, &register)?;
    Ok(())
}

#[tokio::test]
async fn a_node_that_was_cut_off_learns_of_a_title() -> anyhow::Result<()> {
    let register = v1::Call::Register { name: "mill".into() };
    let mut cluster = Cluster::start(|| v1::Titles, 4, Setup::new()).await?;
    cluster.cut([3]).await?;
    cluster.wallet(0, ADA).call(&register).await?;
    cluster.heal().await?;
    cluster.agree().await?;
    assert!(cluster.member(3).read::<v1::Title>(&v1::row("mill")).await?.is_some());
    cluster.shutdown().await;
    Ok(())
}
