//! Whether a ledger's costs grow with its age. Each payment has a fee and a request id.
//!
//! After each stage, the only validator and a follower that has just joined from a snapshot are
//! measured: a start up to the first answer, a payment with a new id, and the page of an account's
//! statement that ends in the middle of the chain.
//!
//! One run of a release build, on two cores of an AMD EPYC, gave these milliseconds:
//!
//! | | founder, 20,000 payments | at 200,000 | late node, 20,000 | at 200,000 |
//! |---|---|---|---|---|
//! | a start | 25 | 35 | 21 | 107 |
//! | a payment with an id | 0.9 | 1.3 | 2.6 | 2.8 |
//! | a page of a statement | 0.4 | 0.6 | 0.5 | 0.7 |
//!
//! A start verifies the newest segment of the group's log, which has up to 64 MiB.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use aether_consensus::{Genesis, Options, Validator, Validators};
use aether_core::SecretKey;
use aether_ledger::{
    Address, Bounds, Ledger, Mempool, Prices, RequestId, Setup, Signers, Transaction, Wallet,
    tokens::{self, Call, Tokens},
};
use aether_mesh::{Node, Preset};
use anyhow::ensure;
use futures::future::try_join_all;
use tokio::task::spawn_blocking;

use crate::{
    process::memory,
    report::{Report, Row, median},
    works::Size,
};

const MAX_GROWTH: f64 = 1.5;
const PATIENCE: Duration = Duration::from_secs(60);
const PAYERS: u8 = 16;
/// The payments that are submitted at once. They are few, so that there are many blocks.
const IN_FLIGHT: usize = 64;
const METRICS: [&str; 3] = ["start", "request", "statement"];

fn key(payer: u8) -> SecretKey {
    SecretKey::from_bytes([payer + 1; 32])
}

fn address(payer: u8) -> Address {
    Signers::one(key(payer).public()).address()
}

fn pay(payee: u8) -> Call {
    Call::Pay { token: None, to: vec![(address(payee), 1)] }
}

#[expect(clippy::disallowed_methods, reason = "a bench measures time")]
async fn millis<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<(f64, T)> {
    let started = Instant::now();
    let result = work.await?;
    Ok((started.elapsed().as_secs_f64() * 1e3, result))
}

struct Member {
    node: Node,
    mempool: Mempool<Tokens>,
}

impl Member {
    async fn start(data: &Path, founder: Option<&Self>) -> anyhow::Result<Self> {
        // Within one process, a start may wait a second for its QUIC port, at any age.
        let builder = Node::builder(Preset::Local).listen(["/ip4/127.0.0.1/tcp/0"]);
        let mut builder = builder.mesh("ledger-growth").data(data);
        if let Some(founder) = founder {
            builder = builder.seeds(founder.node.addresses().await?);
        }
        let node = builder.spawn().await?;
        let validator = founder.map_or(&node, |founder| &founder.node).secret_key().public();
        let setup = Setup::new().edition(2).prices(Prices { base: 1, ..Prices::default() });
        let genesis = Genesis {
            mesh: node.mesh(),
            name: "growth".to_owned(),
            time: 0,
            validators: Validators::new([Validator { key: validator, stake: 1 }])?,
            application: (0..PAYERS)
                .fold(setup, |all, one| all.fund(address(one), 1 << 40))
                .encode(),
        };
        // An archive would fetch the old blocks while it is measured.
        let options = Options { archives: founder.is_none(), ..Options::default() };
        let mempool = tokens::open(&node, &genesis, options, Bounds::default()).await?;
        // A follower's first answer would wait for a link, which has nothing to do with age.
        mempool.group().query_local(|ledger, view| ledger.account(view, &address(0))).await?;
        Ok(Self { node, mempool })
    }

    /// Returns once the data folder is free, which a running merge of tables can delay.
    async fn stop(self) -> anyhow::Result<()> {
        let ending = self.node.store().ending();
        self.mempool.group().clone().shutdown().await;
        self.node.shutdown().await;
        drop(self);
        ensure!(spawn_blocking(move || ending.wait(PATIENCE)).await?, "the store hasn't closed");
        Ok(())
    }

    async fn fill(&self, count: u64) -> anyhow::Result<()> {
        let group = self.mempool.group();
        let nonces = Ledger::query(group, |ledger, view| {
            (0..PAYERS).map(|payer| ledger.account(view, &address(payer)).nonce).collect::<Vec<_>>()
        });
        let mut nonces = nonces.await?;
        let mut payments = Vec::new();
        for (_, payer) in (0..count).zip((0..PAYERS).cycle()) {
            let nonce = &mut nonces[usize::from(payer)];
            let signers = Signers::one(key(payer).public());
            let mut payment =
                Transaction::new(&group.id(), signers, *nonce, &pay((payer + 1) % PAYERS))?;
            *nonce += 1;
            payment.fee = 1;
            payment.request(&RequestId::random());
            payment.sign(&group.id(), &key(payer))?;
            payments.push(payment);
            if payments.len() == IN_FLIGHT {
                self.pay_all(std::mem::take(&mut payments)).await?;
            }
        }
        self.pay_all(payments).await
    }

    async fn pay_all(&self, payments: Vec<Transaction>) -> anyhow::Result<()> {
        let submitting = payments.into_iter().map(|payment| self.mempool.submit(payment));
        for pending in try_join_all(submitting).await? {
            pending.wait().await?;
        }
        Ok(())
    }

    /// Returns the member after some restarts, and the median milliseconds of each metric.
    async fn probe(
        mut self,
        data: &Path,
        founder: Option<&Self>,
    ) -> anyhow::Result<(Self, [f64; 3])> {
        let mut times: [Vec<f64>; 3] = Default::default();
        for _ in 0..5 {
            self.stop().await?;
            let (time, member) = millis(Box::pin(Self::start(data, founder))).await?;
            times[0].push(time);
            self = member;
        }
        let group = self.mempool.group();
        let middle = Ledger::query(group, |_, view| view.height() / 2).await?;
        for (round, payer) in (0..64).zip((0..PAYERS).cycle()) {
            let mut wallet = Wallet::new(group.clone(), key(payer));
            let paying = async { Ok(wallet.call_once(&RequestId::random(), &pay(0)).await?) };
            times[1].push(millis(paying).await?.0);
            let before = Some(middle + round);
            let reading = async { Ok(tokens::statement(group, address(payer), before, 50).await?) };
            let (time, page) = millis(reading).await?;
            ensure!(page.changes.len() >= 50, "a page has only {} changes", page.changes.len());
            times[2].push(time);
        }
        Ok((self, times.map(|times| median(times).unwrap_or_default())))
    }
}

pub(crate) async fn measure(size: Size, report: &mut Report) -> anyhow::Result<()> {
    let first = if size == Size::Smoke { 1_000 } else { 20_000 };
    let last = if size == Size::Full { 10 * first } else { 2 * first };
    let folder = tempfile::tempdir_in(".")?;
    let data = folder.path().join("founder");
    let mut founder = Member::start(&data, None).await?;
    let mut stages = Vec::new();
    println!("payments  node     start, ms  request  statement  memory of both, MiB");
    for (sent, total) in [(0, first), (first, last)] {
        founder.fill(total - sent).await?;
        let (restarted, at_founder) = founder.probe(&data, None).await?;
        founder = restarted;
        let late_data = folder.path().join(format!("late-{total}"));
        let late = Member::start(&late_data, Some(&founder)).await?;
        late.mempool.group().reader_from(founder.mempool.group().status().await?.height).await?;
        let (late, at_late) = late.probe(&late_data, Some(&founder)).await?;
        let resident = memory()?.resident >> 20;
        late.stop().await?;
        for (node, [start, request, page]) in [("founder", at_founder), ("late", at_late)] {
            println!(
                "{total:>8}  {node:<7} {start:>10.1} {request:>8.2} {page:>10.2} {resident:>20}"
            );
        }
        stages.push([at_founder, at_late]);
    }
    founder.stop().await?;
    let conditions = format!("at {last} payments, against {first}, one run");
    for (node, name) in ["founder", "late"].into_iter().enumerate() {
        for (figure, metric) in METRICS.into_iter().enumerate() {
            let growth = stages[1][node][figure] / stages[0][node][figure];
            let metric = format!("{metric}/{name}");
            let row = Row::new("ledger-growth", "aether", &metric, "times", Some(growth));
            report.push_limited(row.under(&conditions), MAX_GROWTH);
        }
    }
    Ok(())
}
