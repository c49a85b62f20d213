//! Changes of the validators of a staked ledger, on real nodes.

use aether_consensus::{Genesis, Group, Options, Validator, Validators, proto::ballots::Motion};
use aether_ledger::{
    Bounds, GenesisConfig, Ledger, Mempool, Setup, Signers, Stake, Staking, Transaction,
    tokens::{Call, Tokens},
};
use aether_mesh::{Node, Preset};
use aether_wait::{soon, until};
use futures::future::{join, join_all};

/// Starts five validators with equal stakes, of which the last never runs.
async fn four_of_five(name: &str) -> (Vec<Node>, Vec<Mempool<Tokens>>) {
    let mut nodes: Vec<Node> = Vec::new();
    let mut seeds = Vec::new();
    for _ in 0..5 {
        let node = Node::builder(Preset::Local).mesh(name).seeds(seeds.clone()).spawn().await;
        nodes.push(node.expect("a node"));
        seeds = nodes[0].addresses().await.expect("addresses");
    }
    let keys = nodes.iter().map(|node| node.secret_key().public());
    let config = GenesisConfig {
        staking: Some(Staking { least: 1, term: 60_000, lost: 10 }),
        stakes: keys.clone().map(|key| (key.into(), Signers::one(key).address(), 100)).collect(),
        ..GenesisConfig::default()
    };
    let genesis = Genesis {
        mesh: nodes[0].mesh(),
        name: name.to_owned(),
        time: 0,
        validators: Validators::new(keys.map(|key| Validator { key, stake: 100 })).expect("five"),
        application: Setup::from(config).edition(2).encode(),
    };
    let mut mempools = Vec::new();
    for node in &nodes[..4] {
        let ledger = Ledger::new(Tokens, &genesis).expect("a ledger");
        let group = Group::open(node, &genesis, ledger, Options::default()).await;
        let mempool = Mempool::open(group.expect("it opens"), Bounds::default()).await;
        mempools.push(mempool.expect("it opens"));
    }
    for mempool in &mempools {
        let health = async || mempool.group().health_by_links().await.expect("it runs");
        until("links", async || health().await.absent.len() == 1).await;
    }
    (nodes, mempools)
}

async fn until_there_are(count: usize, mempool: &Mempool<Tokens>) {
    let validators = async || mempool.group().status().await.expect("it runs").validators.len();
    until("new validators", async || validators().await == count).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_changes_that_together_would_halt_the_ledger_one_is_refused() {
    let (nodes, mempools) = four_of_five("two-changes").await;
    let unstake = async |index: usize| {
        let key = nodes[index].secret_key();
        let chain = mempools[index].group().id();
        let call = Call::Unstake { validator: key.public().into() };
        let mut transaction =
            Transaction::new(&chain, Signers::one(key.public()), 0, &call).unwrap();
        transaction.sign(&chain, key).unwrap();
        mempools[index].submit(transaction).await.unwrap().wait().await
    };
    let outcomes = <[_; 2]>::from(soon("outcomes", join(unstake(0), unstake(1))).await);
    let errors: Vec<_> = outcomes.into_iter().filter_map(Result::err).collect();
    assert!(matches!(&errors[..], [one] if one.to_string().contains("would halt")), "{errors:?}");
    until_there_are(4, &mempools[2]).await;
    soon("a block", mempools[2].group().query(|_, _| ())).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_others_expel_a_validator_that_has_vanished_and_can_elect_none() {
    let (nodes, mempools) = four_of_five("vanished").await;
    let gone = nodes[4].secret_key().public();
    let vote = |index: usize, motion| mempools[index].group().vote(motion);
    let heavier = Some(Validator { key: nodes[0].secret_key().public(), stake: 101 });
    let refused = vote(0, Motion { leaves: None, comes: heavier }).await.unwrap_err();
    assert!(refused.to_string().contains("by stake"), "{refused}");
    let votes = (0..4).map(|index| vote(index, Motion { leaves: Some(gone), comes: None }));
    soon("votes", join_all(votes)).await.into_iter().for_each(|voted| drop(voted.unwrap()));
    until_there_are(4, &mempools[0]).await;
    let stake = mempools[0].group().query(move |_, view| view.read::<Stake>(&Stake::row(&gone)));
    let stake = stake.await.unwrap().unwrap();
    assert!(stake.coins == 100 && stake.until.is_some(), "{stake:?}");
}
