//! Four validators run a ledger and all other nodes follow. A hundred accounts pay each other, each
//! payment through a different node; one in ten is submitted twice. Meanwhile a validator is killed
//! with SIGKILL and restarted, and its pending payments are resubmitted elsewhere.
//!
//! Then each account submits invalid transactions: a reused nonce, an overdraft, a forged
//! signature, and a signature for another ledger. In the end every balance matches the payments,
//! the coin supply is unchanged, and a balance proof verifies without a node.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    process::Command,
    time::Duration,
};

use aether_core::{Domain, Hash, SecretKey};
use aether_ledger::{Address, Signers, Transaction, tokens::Call};
use aether_light::GroupId;
use aether_mesh::identity::public_key;
use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;

use crate::{
    api::{Api, Submitted},
    lab::{Lab, now},
    progress::unless_stalled,
    report::float,
};

const STAGE: &str = "pay";
const LEDGER: &str = "coins";

/// The number of nodes required: the validators and one follower.
const NODES: usize = 5;
const VALIDATORS: usize = 4;
/// The validator to kill. Node 0 is excluded, because it is the seed node.
const KILLED: usize = 1;

const ACCOUNTS: usize = 100;
/// The total number of payments, unless [`PAYMENTS_VARIABLE`] overrides it.
const PAYMENTS: usize = 1000;
const PAYMENTS_VARIABLE: &str = "AETHER_PAYMENTS";
/// The transaction fee, and an account's initial balance for each payment that it will make.
const FEE: u64 = 1;
const COINS: u64 = 4;

/// The delay before a payment is resubmitted to another node.
const PAUSE: Duration = Duration::from_millis(50);

const KEY: Domain = Domain::new("aether 2026-12 lab account key v1");

fn key(account: usize) -> SecretKey {
    SecretKey::from_bytes(*KEY.hash(account.to_string().as_bytes()).as_bytes())
}

fn address(account: usize) -> Address {
    Signers::one(key(account).public()).address()
}

/// Returns the recipient of an account's transaction, which is never the account itself.
const fn payee(account: usize, nonce: usize) -> usize {
    (account + 1 + nonce % (ACCOUNTS - 1)) % ACCOUNTS
}

/// Returns a signed payment.
fn payment(chain: &GroupId, account: usize, nonce: usize, coins: u64) -> Result<Transaction> {
    let call = Call::Pay { token: None, to: vec![(address(payee(account, nonce)), coins)] };
    let signers = Signers::one(key(account).public());
    let mut transaction = Transaction::new(chain, signers, u64::try_from(nonce)?, &call)?;
    transaction.fee = FEE;
    transaction.sign(chain, &key(account))?;
    Ok(transaction)
}

/// The shared state of the paying accounts.
struct Workload {
    chain: GroupId,
    /// The API client of each node; `None` while the node is down.
    nodes: RefCell<Vec<Option<Api>>>,
    each: usize,
    /// The number of final payments.
    paid: Cell<usize>,
}

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    if !super::has_nodes(lab, STAGE, NODES) {
        return Ok(());
    }
    let payments = match std::env::var(PAYMENTS_VARIABLE) {
        Ok(text) => text.parse().with_context(|| format!("{PAYMENTS_VARIABLE} is not a number"))?,
        Err(_) => PAYMENTS,
    };
    let each = payments / ACCOUNTS;
    ensure!(each > 0, "each of {ACCOUNTS} accounts must pay at least once");
    let started = now();
    let total = found(lab, each).await?;
    lab.report.time(STAGE, "founded by four strangers", started.elapsed());

    let id = lab.cluster.nodes()[0].api()?.group_status(LEDGER).await?.group.id;
    let nodes = lab.cluster.nodes().iter().map(|node| Ok(Some(node.api()?.clone())));
    let nodes = RefCell::new(nodes.collect::<Result<_>>()?);
    let load = Workload { chain: GroupId::from_hash(id.parse()?), nodes, each, paid: Cell::new(0) };
    let (started, timeout) = (now(), lab.timeout());
    let all = try_join_all((0..ACCOUNTS).map(|account| pay(&load, account)));
    let both = async { futures::try_join!(all, crash_validator(lab, &load)) };
    let Some(done) = unless_stalled(timeout, || load.paid.get(), both).await else {
        bail!("no payment finalized for {timeout:?}; {} are final", load.paid.get());
    };
    done?;
    let rate = float(each * ACCOUNTS) / started.elapsed().as_secs_f64().max(0.001);
    lab.report.measure(STAGE, "payments", float(each * ACCOUNTS), "");
    lab.report.measure(STAGE, "rate, with a validator killed", rate, "payments/s");

    let tried = try_join_all((0..ACCOUNTS).map(|account| submit_invalid(&load, account))).await?;
    lab.report.none(STAGE, "bad transactions that were taken", tried.iter().sum());
    check_balances(lab, &load, total).await?;
    prove(lab).await
}

/// Creates the ledger and returns the total coin supply.
async fn found(lab: &Lab, each: usize) -> Result<u64> {
    let has = COINS * u64::try_from(each)?;
    let accounts: BTreeMap<String, u64> =
        (0..ACCOUNTS).map(|account| (address(account).to_string(), has)).collect();
    let nodes = lab.cluster.nodes();
    let ticket = nodes[0].api()?.create_ledger(LEDGER, VALIDATORS, &accounts, FEE).await?;
    for (at, node) in nodes.iter().enumerate().skip(1) {
        node.api()?.join_group(&ticket, at >= VALIDATORS).await?;
    }
    for node in 0..nodes.len() {
        super::wait_for(lab, LEDGER, node, |agreed| agreed.is_voting || node >= VALIDATORS).await?;
    }
    Ok(has * u64::try_from(ACCOUNTS)?)
}

/// Makes all payments of an account, sequentially.
async fn pay(load: &Workload, account: usize) -> Result<()> {
    for nonce in 0..load.each {
        let transaction = payment(&load.chain, account, nonce, 1)?;
        let twice = (account + nonce).is_multiple_of(10);
        submit(load, &transaction, account + nonce).await?;
        load.paid.set(load.paid.get() + 1);
        if twice {
            submit(load, &transaction, account + nonce + 1).await?;
        }
    }
    Ok(())
}

/// Submits a payment until it is final, starting at `node` and moving on to other running nodes.
async fn submit(load: &Workload, transaction: &Transaction, mut node: usize) -> Result<()> {
    loop {
        let api = {
            let nodes = load.nodes.borrow();
            nodes[node % nodes.len()].clone()
        };
        if let Some(api) = api {
            match api.submit(LEDGER, transaction.encode()).await {
                Ok(Submitted::Final) => return Ok(()),
                Ok(Submitted::Refused(why)) => bail!("a valid payment was rejected: {why}"),
                Ok(Submitted::Waiting) | Err(_) => {}
            }
        }
        node += 1;
        tokio::time::sleep(PAUSE).await;
    }
}

/// Waits until `percent` percent of the payments are final.
async fn wait_for_paid(load: &Workload, percent: usize) {
    while load.paid.get() * 100 < load.each * ACCOUNTS * percent {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Kills a validator after a quarter of the payments, and restarts it after half.
async fn crash_validator(lab: &mut Lab, load: &Workload) -> Result<()> {
    wait_for_paid(load, 25).await;
    println!("  kill -9 of node{KILLED}");
    load.nodes.borrow_mut()[KILLED] = None;
    lab.kill(&[KILLED])?;
    wait_for_paid(load, 50).await;
    let timeout = lab.timeout();
    lab.cluster.launch(&[KILLED], timeout).await?;
    super::wait_for(lab, LEDGER, KILLED, |agreed| agreed.is_voting).await?;
    load.nodes.borrow_mut()[KILLED] = Some(lab.cluster.nodes()[KILLED].api()?.clone());
    Ok(())
}

/// Submits invalid transactions and returns how many were accepted.
async fn submit_invalid(load: &Workload, account: usize) -> Result<usize> {
    let (chain, next) = (&load.chain, load.each);
    let mut forged = payment(chain, account, next, 1)?;
    forged.fee += 1;
    let other = GroupId::from_hash(Hash::from_bytes([account.try_into()?; 32]));
    let tries = [
        payment(chain, account, 0, 2)?,
        payment(chain, account, next, u64::MAX / 2)?,
        forged,
        payment(&other, account, next, 1)?,
    ];
    let api = load.nodes.borrow()[account % NODES].clone().context("a node is down")?;
    // A node that lacked the last payment would queue the overdraft untried, and that would pay.
    api.ledger_account(LEDGER, &address(account).to_string()).await?;
    let mut accepted = 0;
    for transaction in tries {
        let submitted = api.submit(LEDGER, transaction.encode()).await?;
        accepted += usize::from(!matches!(submitted, Submitted::Refused(_)));
    }
    Ok(accepted)
}

/// Checks that every balance matches the payments, and that the coin supply is unchanged.
async fn check_balances(lab: &mut Lab, load: &Workload, total: u64) -> Result<()> {
    let each = u64::try_from(load.each)?;
    let mut expected = vec![(COINS - 1 - FEE) * each; ACCOUNTS];
    for (account, nonce) in (0..ACCOUNTS).flat_map(|it| (0..load.each).map(move |at| (it, at))) {
        expected[payee(account, nonce)] += 1;
    }
    let (mut wrong, mut sum) = (0, 0);
    for (account, coins) in expected.into_iter().enumerate() {
        let api = load.nodes.borrow()[account % NODES].clone().context("a node is down")?;
        let has = api.ledger_account(LEDGER, &address(account).to_string()).await?;
        wrong += usize::from((has.coins, has.nonce) != (coins, each));
        sum += has.coins;
    }
    let (api, mut fees) = (lab.cluster.nodes()[0].api()?, 0);
    for node in &lab.cluster.nodes()[..VALIDATORS] {
        let key = public_key(&node.peer.parse()?).context("no key in the peer id")?;
        let proposer = Signers::one(key).address().to_string();
        fees += api.ledger_account(LEDGER, &proposer).await?.coins;
    }
    lab.report.none(STAGE, "accounts that have something else", wrong);
    lab.report.none(STAGE, "coins made or lost", usize::try_from(total.abs_diff(sum + fees))?);

    let height = super::wait_for(lab, LEDGER, 0, |_| true).await?.height;
    let mut roots = BTreeMap::new();
    let mut forks = 0;
    for node in 0..lab.nodes() {
        let found = super::wait_for(lab, LEDGER, node, |agreed| agreed.height >= height).await?;
        let known = roots.entry(found.height).or_insert_with(|| found.root.clone());
        forks += usize::from(*known != found.root);
    }
    lab.report.none(STAGE, "forks", forks);
    Ok(())
}

/// Fetches a balance proof and verifies it offline with the command line.
async fn prove(lab: &mut Lab) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (file, api) = (folder.path().join("proof"), lab.cluster.nodes()[NODES - 1].api()?);
    let (who, ticket) = (address(7).to_string(), api.group_ticket(LEDGER).await?);
    std::fs::write(&file, api.ledger_proof(LEDGER, &who).await?)?;
    let mut verify = Command::new(lab.cluster.aether());
    let verify = verify.args(["ledger", "verify", "--ticket", &ticket]).arg(&file).output()?;
    let text = String::from_utf8_lossy(&verify.stdout);
    let is_proved = verify.status.success() && text.contains(&who);
    lab.report.none(STAGE, "proofs that don't hold", usize::from(!is_proved));
    Ok(())
}
