//! A single run of the ledger benchmark.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use aether_consensus::{Genesis, Group, GroupId, Options, Validator, Validators, proto::tree};
use aether_core::{Hash, SecretKey};
use aether_ledger::{
    Account, Address, Bounds, GenesisConfig, Ledger, Mempool, Signers, Transaction,
    tokens::{Call, Tokens},
};
use aether_light::sparse::Entry;
use aether_mesh::{Node, Preset};
use aether_store::{Batch, Durability, Store};
use anyhow::ensure;
use futures::{StreamExt as _, future::try_join_all, stream::FuturesUnordered};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use crate::works::runs;

const VALIDATORS: usize = 4;
pub(in crate::works) const ACCOUNTS: usize = 256;
/// The initial balance of each account, which is more than it will spend.
const COINS: u64 = 1 << 40;

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The number of payments submitted at once.
    pub payments: u64,
    /// The duration of the half-load phase, in seconds.
    pub seconds: u64,
    /// The random seed.
    pub seed: u64,
}

/// The measurements of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// Finalized payments per second.
    pub rate: f64,
    /// Payments per second of a loop that only verifies, applies and stores them.
    pub unavoidable: f64,
    /// Payments per second of signature verification alone.
    pub signatures: f64,
    /// The mean number of payments per block.
    pub block: f64,
    /// The median time from a payment's scheduled time to finality at half load, in seconds.
    pub p50: f64,
    /// The 99th percentile of that time.
    pub p99: f64,
    /// Whether all members agree, and each payment took effect exactly once.
    pub is_intact: bool,
}

impl runs::Sample for Sample {
    const TROUBLE: &'static str = "lost payments or disagreed";

    fn is_clean(&self) -> bool {
        self.is_intact
    }

    fn summary(&self) -> String {
        let Self { rate, unavoidable, signatures, block, p50, p99, .. } = self;
        format!(
            "{rate:.0}/s, unavoidable {unavoidable:.0}/s, signatures {signatures:.0}/s, {block:.0} \
             in a block, p50 {:.1} ms, p99 {:.1} ms",
            p50 * 1e3,
            p99 * 1e3
        )
    }
}

#[expect(clippy::disallowed_methods, reason = "a bench measures time")]
fn now() -> Instant {
    Instant::now()
}

/// Accounts that pay each other, with the next nonce of each.
pub(in crate::works) struct Payers {
    rng: ChaCha8Rng,
    keys: Vec<SecretKey>,
    nonces: Vec<u64>,
}

impl Payers {
    pub(in crate::works) fn new(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let keys = (0..ACCOUNTS).map(|_| SecretKey::from_bytes(rng.random())).collect();
        Self { rng, keys, nonces: vec![0; ACCOUNTS] }
    }

    pub(in crate::works) fn address(&self, account: usize) -> Address {
        Signers::one(self.keys[account].public()).address()
    }

    /// Signs `count` payments, cycling through the accounts.
    fn sign(&mut self, chain: &GroupId, count: u64) -> anyhow::Result<Vec<Transaction>> {
        let payers = (0..ACCOUNTS).cycle().take(usize::try_from(count)?);
        payers.map(|payer| self.pay(chain, payer)).collect()
    }

    /// Signs an account's next payment, to a random account.
    pub(in crate::works) fn pay(
        &mut self,
        chain: &GroupId,
        payer: usize,
    ) -> anyhow::Result<Transaction> {
        let payee = self.rng.random_range(0..ACCOUNTS);
        let call = Call::Pay { token: None, to: vec![(self.address(payee), 1)] };
        let (key, nonce) = (&self.keys[payer], &mut self.nonces[payer]);
        let mut payment = Transaction::new(chain, Signers::one(key.public()), *nonce, &call)?;
        payment.sign(chain, key)?;
        *nonce += 1;
        Ok(payment)
    }
}

/// Runs one trial.
pub async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    let folder = tempfile::tempdir_in(".")?;
    let mut payers = Payers::new(trial.seed);
    let (nodes, members) = mesh(folder.path(), &payers).await?;
    let chain = members[0].group().id();
    let payments = payers.sign(&chain, trial.payments)?;

    let (started, before) = (now(), members[0].group().status().await?.height);
    // Submit each account's payments to a single member, in order.
    let mut shares: Vec<Vec<Transaction>> = vec![Vec::new(); ACCOUNTS];
    for (at, payment) in payments.iter().enumerate() {
        shares[at % ACCOUNTS].push(payment.clone());
    }
    let submitted = shares.into_iter().enumerate().map(|(account, share)| {
        let member = members[account % VALIDATORS].clone();
        async move {
            let mut waiting = Vec::new();
            for payment in share {
                waiting.push(member.submit(payment).await?);
            }
            for pending in waiting {
                pending.wait().await?;
            }
            anyhow::Ok(())
        }
    });
    try_join_all(submitted).await?;
    let rate = trial.payments as f64 / started.elapsed().as_secs_f64();
    let blocks = members[0].group().status().await?.height - before;
    let block = trial.payments as f64 / blocks as f64;

    let half = payers.sign(&chain, (rate / 2.0 * trial.seconds as f64) as u64)?;
    let mut times = submit_at_rate(&members, half, rate / 2.0).await?;
    times.sort_by(f64::total_cmp);
    let quantile = |of: f64| times[((times.len() - 1) as f64 * of) as usize];

    let is_intact = is_intact(&members, &payers).await?;
    for node in nodes {
        node.shutdown().await;
    }
    let payments = Arc::new(payments);
    let signatures = parallel_rate(&payments, move |_, payments| {
        payments.iter().try_for_each(|payment| verify(&chain, payment))
    })?;
    let size = (block as usize).max(1);
    let path = folder.path().join("unavoidable");
    let unavoidable = parallel_rate(&payments, move |index, payments| {
        validate(&path, index, &chain, payments, size)
    })?;
    let (p50, p99) = (quantile(0.5), quantile(0.99));
    Ok(Sample { rate, unavoidable, signatures, block, p50, p99, is_intact })
}

/// Starts four members of a ledger on nodes in this process.
pub(in crate::works) async fn mesh(
    folder: &Path,
    payers: &Payers,
) -> anyhow::Result<(Vec<Node>, Vec<Mempool<Tokens>>)> {
    let (mut nodes, mut seeds) = (Vec::new(), Vec::new());
    for index in 0..VALIDATORS {
        let data = folder.join(index.to_string());
        let builder = Node::builder(Preset::Local).mesh("bench").data(data).seeds(seeds.clone());
        let node = builder.spawn().await?;
        seeds.extend(node.addresses().await?);
        nodes.push(node);
    }
    let accounts = (0..ACCOUNTS).map(|account| (payers.address(account), COINS)).collect();
    let validator = |node: &Node| Validator { key: node.secret_key().public(), stake: 1 };
    let genesis = Genesis {
        mesh: nodes[0].mesh(),
        name: "bench".to_owned(),
        time: 0,
        validators: Validators::new(nodes.iter().map(validator))?,
        application: GenesisConfig { accounts, ..GenesisConfig::default() }.encode(),
    };
    let mut members = Vec::new();
    for node in &nodes {
        let ledger = Ledger::new(Tokens, &genesis)?;
        let group = Group::open(node, &genesis, ledger, Options::default()).await?;
        members.push(Mempool::open(group, Bounds::default()).await?);
    }
    for member in &members {
        while member.group().status().await?.linked.len() < VALIDATORS - 1 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        member.group().query(|_, _| ()).await?;
    }
    Ok((nodes, members))
}

/// Submits payments at a fixed rate, a quarter to each member. Returns each payment's latency from
/// its scheduled time.
async fn submit_at_rate(
    members: &[Mempool<Tokens>],
    payments: Vec<Transaction>,
    rate: f64,
) -> anyhow::Result<Vec<f64>> {
    let started = now();
    let mut shares: Vec<Vec<(Instant, Transaction)>> = vec![Vec::new(); VALIDATORS];
    for (at, payment) in payments.into_iter().enumerate() {
        shares[at % VALIDATORS]
            .push((started + Duration::from_secs_f64(at as f64 / rate), payment));
    }
    let all = members.iter().zip(shares).map(|(member, share)| async move {
        let (mut in_flight, mut times) = (FuturesUnordered::new(), Vec::new());
        for (due, payment) in share {
            let mut waits = std::pin::pin!(tokio::time::sleep_until(due.into()));
            loop {
                tokio::select! {
                    biased;
                    () = &mut waits => break,
                    Some(time) = in_flight.next() => times.push(time),
                }
            }
            in_flight.push(async move {
                member.submit(payment).await?.wait().await?;
                anyhow::Ok(due.elapsed().as_secs_f64())
            });
        }
        times.extend(in_flight.collect::<Vec<_>>().await);
        times.into_iter().collect::<anyhow::Result<Vec<f64>>>()
    });
    Ok(try_join_all(all).await?.concat())
}

/// Whether all members have applied all payments, and the coin supply is unchanged.
async fn is_intact(members: &[Mempool<Tokens>], payers: &Payers) -> anyhow::Result<bool> {
    let accounts: Vec<Address> = (0..ACCOUNTS).map(|account| payers.address(account)).collect();
    for member in members {
        let addresses = accounts.clone();
        let known = member.group().query(move |ledger, view| {
            addresses.iter().map(|address| ledger.account(view, address)).collect::<Vec<_>>()
        });
        let known = known.await?;
        let coins: u64 = known.iter().map(|account| account.coins).sum();
        let nonces = known.iter().map(|account| account.nonce);
        if coins != COINS * ACCOUNTS as u64 || !nonces.eq(payers.nonces.iter().copied()) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Runs `work` over all payments on each of four threads, and returns payments per second.
fn parallel_rate(
    payments: &Arc<Vec<Transaction>>,
    work: impl Fn(usize, &[Transaction]) -> anyhow::Result<()> + Send + Sync + 'static,
) -> anyhow::Result<f64> {
    let (started, work) = (now(), Arc::new(work));
    let threads = (0..VALIDATORS).map(|index| {
        let (payments, work) = (payments.clone(), work.clone());
        std::thread::spawn(move || work(index, &payments))
    });
    for thread in threads.collect::<Vec<_>>() {
        thread.join().map_err(|_| anyhow::anyhow!("a thread panicked"))??;
    }
    Ok(payments.len() as f64 / started.elapsed().as_secs_f64())
}

/// Verifies a payment's signature strictly, without batching.
fn verify(chain: &GroupId, payment: &Transaction) -> anyhow::Result<()> {
    let (key, (_, signature)) = (&payment.signers.keys()[0], &payment.signatures[0]);
    Ok(key.verify(&payment.id(chain).0, signature)?)
}

/// Does a validator's unavoidable work: verifies each signature, updates the balances and their
/// tree, and syncs both once per block.
fn validate(
    folder: &Path,
    index: usize,
    chain: &GroupId,
    payments: &[Transaction],
    size: usize,
) -> anyhow::Result<()> {
    let store = Store::open(folder.join(index.to_string()), aether_store::Options::default())?;
    let (rows, own) = (store.keyspace("rows")?, store.keyspace("pages")?);
    let mut accounts: BTreeMap<Address, Account> = BTreeMap::new();
    let mut pages: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
    for block in payments.chunks(size) {
        let mut touched: BTreeMap<Address, Account> = BTreeMap::new();
        for payment in block {
            verify(chain, payment)?;
            let Call::Pay { to, .. } = ciborium::from_reader(&payment.call[..])? else { continue };
            let mut change = |address: Address, by: fn(Account) -> Account| {
                let fresh = Account { nonce: 0, coins: COINS };
                let account = by(*accounts.get(&address).unwrap_or(&fresh));
                accounts.insert(address, account);
                touched.insert(address, account);
            };
            change(payment.sender(), |it| Account { nonce: it.nonce + 1, coins: it.coins - 1 });
            ensure!(to.len() == 1, "expected exactly one recipient");
            change(to[0].0, |it| Account { coins: it.coins + 1, ..it });
        }
        let mut batch = Batch::new();
        let mut changes: BTreeMap<Hash, Option<Hash>> = BTreeMap::new();
        for (address, account) in touched {
            let value = [account.nonce.to_be_bytes(), account.coins.to_be_bytes()].concat();
            let row = Account::row(&address);
            let entry = Entry::new(&row, &value);
            changes.insert(entry.place, Some(entry.value));
            batch.put(&rows, row, &value);
        }
        let read = |key: &[u8]| anyhow::Ok(pages.get(key).cloned());
        let changed = tree::change(read, &changes).map_err(|it| anyhow::anyhow!("{it}"))?;
        for (key, page) in changed.pages {
            match page {
                Some(page) => {
                    batch.put(&own, key.clone(), &page);
                    pages.insert(key, page);
                }
                None => drop(pages.remove(&key)),
            }
        }
        store.commit(batch, Durability::Synced).wait()?;
    }
    Ok(())
}
