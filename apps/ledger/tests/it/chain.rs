//! A ledger on real nodes, over loopback.

use std::time::Duration;

use aether_consensus::{Genesis, Group, Options, SubmitError, Validator, Validators, conformance};
use aether_core::SecretKey;
use aether_ledger::{
    Account, Address, GenesisConfig, Ledger, Prices, Signers, Transaction,
    tokens::{Call, Symbol, Tokens, TransferEvent},
};
use aether_light::LightClient;
use aether_mesh::{Node, Preset};
use aether_wait::soon;
use futures::future::join_all;
use proptest::{collection::vec, prelude::*};

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes([seed; 32])
}

fn address(seed: u8) -> Address {
    Signers::one(key(seed).public()).address()
}

fn beginning() -> Vec<u8> {
    let prices = Prices { base: 1, ..Prices::default() };
    let accounts = (1..=8).map(|seed| (address(seed), 1000)).collect();
    GenesisConfig { prices, accounts, ..GenesisConfig::default() }.encode()
}

/// A payment of one coin.
fn pay(genesis: &Genesis, from: u8, to: u8, nonce: u64) -> Transaction {
    sign(genesis, from, nonce, &Call::Pay { token: None, to: vec![(address(to), 1)] })
}

fn sign(genesis: &Genesis, from: u8, nonce: u64, call: &Call) -> Transaction {
    let chain = genesis.id().unwrap();
    let signers = Signers::one(key(from).public());
    let mut transaction = Transaction::new(&chain, signers, nonce, call).unwrap();
    transaction.fee = 1;
    transaction.sign(&chain, &key(from)).unwrap();
    transaction
}

/// Returns a call of the given kind.
fn make_call(kind: u8, to: u8) -> Call {
    let token: Symbol = "TEA".to_owned().try_into().unwrap();
    match kind {
        0 => Call::Issue { token, amount: 50 },
        1 => Call::Pay { token: Some(token), to: vec![(address(to), 3)] },
        2 => Call::Name { name: format!("name-{to}"), named: None },
        _ => Call::Pay { token: None, to: vec![(address(to), 1), (address(8), 400)] },
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(6))]

    /// For any blocks, a ledger reaches the same state root whether it runs uninterrupted, is
    /// reopened, or starts from a snapshot. Many of the generated transactions are refused.
    #[test]
    fn a_ledger_depends_on_its_rows_alone(
        blocks in vec(vec((1..=8_u8, 1..=8_u8, 0..4_u64, 0..6_u8), 0..16), 1..6),
    ) {
        let genesis = Genesis {
            mesh: aether_core::Genesis::open("conforms").unwrap().mesh_id(),
            name: "ledger".to_owned(),
            time: 0,
            validators: Validators::new([Validator { key: key(9).public(), stake: 1 }]).unwrap(),
            application: beginning(),
        };
        let signed = |(from, to, nonce, kind)| sign(&genesis, from, nonce, &make_call(kind, to));
        let blocks = blocks.into_iter().map(|block| block.into_iter().map(signed).collect());
        conformance::check(|| Ledger::new(Tokens, &genesis).unwrap(), blocks).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn four_validators_keep_accounts_that_are_proved_without_a_node() {
    let (mut nodes, mut seeds) = (Vec::new(), Vec::new());
    for _ in 0..4 {
        let builder = Node::builder(Preset::Local).mesh("ledger").seeds(seeds.clone());
        let node = builder.spawn().await.unwrap();
        seeds.extend(node.addresses().await.unwrap());
        nodes.push(node);
    }
    let validator = |node: &Node| Validator { key: node.secret_key().public(), stake: 1 };
    let genesis = Genesis {
        mesh: nodes[0].mesh(),
        name: "ledger".to_owned(),
        time: 0,
        validators: Validators::new(nodes.iter().map(validator)).unwrap(),
        application: beginning(),
    };
    let mut groups = Vec::new();
    for node in &nodes {
        let ledger = Ledger::new(Tokens, &genesis).unwrap();
        groups.push(Group::open(node, &genesis, ledger, Options::default()).await.unwrap());
    }
    for nonce in 0..5 {
        let paying = (1..=8).map(|from| {
            let group = &groups[usize::from(from) % 4];
            let transaction = pay(&genesis, from, 1 + from % 8, nonce);
            async move { group.submit(&transaction).await.unwrap().reply.unwrap() }
        });
        let first = soon("payments", join_all(paying)).await[0];
        let known = groups[0].query(move |ledger, view| ledger.receipt(view, &first.id));
        assert_eq!(known.await.unwrap(), Some(first));
    }
    let again = groups[1].submit(&pay(&genesis, 1, 2, 0)).await;
    assert!(matches!(again, Err(SubmitError::Refused { .. })), "{again:?}");
    // Page through an account's history, newest first.
    let history = groups[3].query(|ledger, view| {
        let tag = *address(3).as_bytes();
        let newest = ledger.newest(view, &tag, None, 4);
        let before = newest.last().map(|event| event.place);
        [newest, ledger.newest(view, &tag, before, 100)].concat()
    });
    let history = history.await.unwrap();
    assert!(history.windows(2).all(|pair| pair[0].place > pair[1].place));
    let news: Vec<TransferEvent> = history.iter().map(|event| event.read().unwrap()).collect();
    let (paid, got): (Vec<_>, Vec<_>) = news.iter().partition(|news| news.from == address(3));
    assert_eq!((paid.len(), got.len()), (5, 5));
    assert!(got.iter().all(|news| (news.to, news.amount) == (address(3), 1)));
    // A light client can verify one account's balance, and that another account is empty.
    let client = LightClient::new(&genesis, Duration::MAX).unwrap();
    for (seed, expected) in
        [(3, Account { nonce: 5, coins: 995 }), (100, Account { nonce: 0, coins: 0 })]
    {
        let row = Account::row(&address(seed));
        let proof = soon("a proof", groups[2].prove_row(&row)).await.unwrap();
        client.check_row(0, &row, &proof).unwrap();
        assert_eq!(Account::read(proof.value.as_deref()), Some(expected));
    }
}
