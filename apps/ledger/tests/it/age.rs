//! Members that join a ledger past its snapshot tell the same history, and know the same ids.

use aether_consensus::{Genesis, Group, Options, Validator, Validators};
use aether_core::SecretKey;
use aether_ledger::{
    Address, CallError, GenesisConfig, Ledger, MempoolError, Prices, Receipt, RequestId, Setup,
    Signers, Staking, Transaction, Wallet,
    tokens::{Call, Change, ChangeKind, Escrow, Symbol, Tokens, statement},
};
use aether_mesh::{Node, Preset};
use aether_wait::{soon, until};

type Member = Group<Ledger<Tokens>>;

const COINS: u64 = 1_000_000;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes([seed; 32])
}

fn address(seed: u8) -> Address {
    Signers::one(key(seed).public()).address()
}

/// A staked ledger with fees, whose only validator outweighs all later stakes.
fn genesis(node: &Node, edition: u8) -> Genesis {
    let me = Validator { key: node.secret_key().public(), stake: COINS };
    let config = GenesisConfig {
        prices: Prices { base: 2, ..Prices::default() },
        accounts: (1..=3).map(|seed| (address(seed), COINS)).collect(),
        staking: Some(Staking { least: 1, term: 0, lost: 10 }),
        stakes: vec![(me.key.into(), address(1), COINS)],
        governor: None,
    };
    Genesis {
        mesh: node.mesh(),
        name: "age".to_owned(),
        time: 0,
        validators: Validators::new([me]).expect("one validator"),
        application: Setup::from(config).edition(edition).encode(),
    }
}

async fn join(node: &Node, genesis: &Genesis, archives: bool) -> Member {
    let ledger = Ledger::new(Tokens, genesis).expect("a ledger");
    let options = Options { archives, ..Options::default() };
    Group::open(node, genesis, ledger, options).await.expect("it opens")
}

fn hold(amount: u64) -> Call {
    let until = 4_000_000_000_000;
    let arbiter = Some(address(3));
    Call::Hold(Escrow { payer: address(1), payee: address(2), arbiter, token: None, amount, until })
}

/// Makes each kind of call with an id of its own. Returns the payers, ids, calls and receipts.
async fn use_everything(group: &Member, round: u8) -> Vec<(u8, RequestId, Call, Receipt)> {
    let token: Symbol = format!("TEA{round}").parse().expect("a symbol");
    let validator = key(100 + round).public().into();
    let mut calls = vec![
        (1, hold(40)),
        (1, Call::Issue { token: token.clone(), amount: 50 }),
        (1, Call::Mint { token: token.clone(), amount: 7 }),
        (1, Call::Pay { token: Some(token.clone()), to: vec![(address(2), 9), (address(1), 1)] }),
        (2, Call::Burn { token, amount: 3 }),
        (2, Call::Stake { validator, coins: 30 }),
        (2, Call::Unstake { validator }),
        (2, Call::Redeem { validator }),
    ]
    .into_iter();
    let mut done: Vec<(u8, RequestId, Call, Receipt)> = Vec::new();
    while done.len() < 9 {
        let settle = || (3, Call::Settle { escrow: done[0].3.id, is_paid: true });
        let (by, call) = calls.next().unwrap_or_else(settle);
        let id: RequestId = format!("{round}-{}", done.len()).parse().expect("an id");
        let receipt = Wallet::new(group.clone(), key(by)).call_once(&id, &call).await;
        done.push((by, id, call, receipt.expect("the call succeeds")));
    }
    done
}

/// Sends transactions that a block has out of order, twice, or refused.
async fn crowd_a_block(group: &Member) {
    let next = Ledger::query(group, |ledger, view| ledger.account(view, &address(3)).nonce);
    let next = next.await.expect("a nonce");
    let mut sent = Vec::new();
    for (ahead, coins) in [(1, 5), (0, 6), (1, 5), (2, 2 * COINS), (3, 7)] {
        let call = Call::Pay { token: None, to: vec![(address(2), coins)] };
        let signers = Signers::one(key(3).public());
        let mut payment =
            Transaction::new(&group.id(), signers, next + ahead, &call).expect("a call");
        payment.fee = 2 + ahead;
        payment.sign(&group.id(), &key(3)).expect("its signer");
        sent.push(group.send(&payment).await.expect("it is queued"));
    }
    for one in sent {
        drop(one.wait().await);
    }
}

async fn pass_a_snapshot(group: &Member) {
    let too_long = Call::Name { name: "x".repeat(32_000), named: None };
    let before = group.status().await.expect("it runs").height;
    while group.status().await.expect("it runs").checkpoint <= before {
        Wallet::new(group.clone(), key(3)).call(&too_long).await.expect_err("a refusal");
    }
}

/// Reads a whole statement in pages, and returns it with the height after which it begins.
async fn history(group: &Member, account: Address, limit: usize) -> (Vec<Change>, u64) {
    let mut changes = Vec::new();
    let mut before = None;
    loop {
        let page = soon("a page", statement(group, account, before, limit)).await.expect("a page");
        changes.extend(page.changes);
        before = page.next;
        if before.is_none() {
            return (changes, page.begins_after);
        }
    }
}

async fn check_history(founder: &Member, member: &Member, earns_fees: Address) {
    let stakes = Address::of_application("stakes");
    let accounts = [address(1), address(2), address(3), stakes].map(|account| (account, COINS));
    for (account, first) in accounts.into_iter().chain([(earns_fees, 0)]) {
        let has = Ledger::query(member, move |ledger, view| ledger.account(view, &account).coins);
        let has = has.await.expect("a balance");
        let expected = history(founder, account, 1000).await;
        // A member that has just joined may not know yet who has the old blocks.
        until("all blocks", async || history(member, account, 1000).await.1 == 0).await;
        assert_eq!(history(member, account, 3).await, expected);
        let of_coins = expected.0.iter().rev().filter(|change| change.transfer.token.is_none());
        let sum = of_coins.fold(first, |sum, Change { transfer, .. }| {
            let part = |of| if of == account { transfer.amount } else { 0 };
            sum + part(transfer.to) - part(transfer.from)
        });
        assert_eq!(sum, has);
        assert!(expected.0.iter().all(|change| change.time > 0));
    }
    let kinds: Vec<_> =
        history(member, address(2), 50).await.0.iter().map(|one| one.kind).collect();
    for kind in [ChangeKind::Fee, ChangeKind::Escrow, ChangeKind::Stake, ChangeKind::Burn] {
        assert!(kinds.contains(&kind), "{kind:?}");
    }
}

async fn late_members_agree(edition: u8, upgrades: bool) {
    let name = format!("age-{edition}-{upgrades}");
    let node = Node::builder(Preset::Local).mesh(&name).spawn().await.expect("a node");
    let genesis = genesis(&node, edition);
    let founder = join(&node, &genesis, true).await;
    let mut done = use_everything(&founder, 0).await;
    crowd_a_block(&founder).await;
    if upgrades {
        assert!(Ledger::vote_for_rules(&founder, node.secret_key(), 4).await.expect("a vote"));
        done.extend(use_everything(&founder, 1).await);
    }
    pass_a_snapshot(&founder).await;
    for archives in [false, true] {
        let seeds = node.addresses().await.expect("addresses");
        let other = Node::builder(Preset::Local).mesh(&name).seeds(&seeds).spawn().await;
        let other = other.expect("a node");
        let member = join(&other, &genesis, archives).await;
        check_history(&founder, &member, Signers::one(node.secret_key().public()).address()).await;
        assert!(archives || member.status().await.expect("it runs").begins_after > 0);
        let height = founder.status().await.expect("it runs").height;
        for (by, id, call, receipt) in &done {
            let mut wallet = Wallet::new(member.clone(), key(*by));
            assert_eq!(wallet.call_once(id, call).await.expect("a repetition"), *receipt);
            let error = wallet.call_once(id, &hold(41)).await.expect_err("another call");
            let is_named =
                matches!(error, CallError::Turned(MempoolError::Other { id }) if id == receipt.id);
            assert!(is_named, "{error:?}");
        }
        let now = founder.status().await.expect("it runs").height;
        assert!(now <= height + 3, "reading made {} blocks", now - height);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_the_first_edition() {
    late_members_agree(1, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_an_upgrade_to_the_second_edition() {
    late_members_agree(1, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_the_second_edition() {
    late_members_agree(2, false).await;
}
