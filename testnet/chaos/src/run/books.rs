//! Goes through the history of a ledger or chain, as its auditor would.

use std::{collections::BTreeSet, fs, time::Duration};

use anyhow::{Context as _, Result};

use super::Run;
use crate::{
    clock::{self, now},
    http::number,
    proto::{
        books::Perusal,
        laws::{NOTICE, Rule},
    },
    workloads::ledger,
};

/// How often each kind of read is made while nobody writes.
const PERUSALS: usize = 20;
/// A group that has made no block for so long is taken to be idle.
const LULL: Duration = Duration::from_millis(500);
const PROOF: &str = "proof";

impl Run {
    /// Returns the members that keep all blocks.
    pub(super) fn archives(&self) -> BTreeSet<usize> {
        let members = self.members.iter().copied();
        members.filter(|node| self.plan.setting.pruning != Some(*node)).collect()
    }

    /// Has every member tell its histories, but one of the last release, which has other words.
    pub(super) fn hear_histories(&self) -> Result<()> {
        let excused = self.clients.record().judge.excused;
        for node in self.members.iter().copied().filter(|node| excused != Some(*node)) {
            let tellings = self.workload.tell(self.machines[node].api);
            for telling in tellings.with_context(|| format!("node {node} tells no history"))? {
                self.clients.record().judge.on_telling(now(), node, telling);
            }
        }
        Ok(())
    }

    /// Checks that some member has each history that an archive had before.
    pub(super) fn expect_history_kept(&self) {
        // The last release may have been handed the history, or may have let it go.
        if self.clients.record().judge.excused.is_some() {
            return;
        }
        let loss = || self.clients.record().judge.books.loss(&self.members);
        // A node that has just fetched the blocks may still be indexing them.
        clock::wait_slowly(NOTICE, || {
            loss().is_none() || self.hear_histories().is_ok() && loss().is_none()
        });
        if let Some(loss) = loss() {
            self.convict(Rule::BURNT, loss);
        }
        self.clients.record().judge.books.entrust(&self.archives());
    }

    /// Sends the clients away, and makes the checks that are too slow for each step, or need quiet.
    pub(super) fn close_books(&mut self) -> Result<()> {
        if !self.is_simplex() || self.has_failed() {
            return Ok(());
        }
        self.clients.note("closing the books".to_owned());
        let members = Vec::from_iter(self.members.iter().copied());
        members.iter().for_each(|node| self.clients.detach(*node));
        let [oldest, newest] = [members[0], members[members.len() - 1]];
        if self.plan.setting.is_ledger() {
            self.check_proof(newest, oldest)?;
            BTreeSet::from([oldest, newest]).into_iter().try_for_each(|node| self.export(node))?;
        }
        self.peruse(&members)
    }

    /// Checks one node's proof with another's ticket.
    fn check_proof(&mut self, prover: usize, other: usize) -> Result<()> {
        let api = self.machines[other].api;
        let (account, least) = self.until(|_| ledger::busy_account(api))?;
        self.must(prover, &self.line("prove", &format!("{account} {PROOF}")))?;
        let ticket = self.must(other, &self.line("ticket", ""))?;
        let proved =
            self.must(other, &format!("ledger verify {PROOF} --ticket {ticket} -o json"))?;
        let nonce = number(&serde_json::from_str::<serde_json::Value>(&proved)?["nonce"])?;
        if nonce < least {
            let detail =
                format!("a nonce was {least} at node {other}, and {prover} proves {nonce}");
            self.convict(Rule::MISPROVED, detail);
        }
        self.count("proofs verified");
        Ok(fs::remove_file(PROOF)?)
    }

    fn export(&mut self, node: usize) -> Result<()> {
        let until = self.agreed(node, "height")?;
        let telling = self.until(|run| {
            let reply = run.attempt(node, &run.line("export", ""))?;
            ledger::read_export(&reply, until).with_context(|| format!("node {node}'s export"))
        })?;
        self.clients.record().judge.on_telling(now(), node, telling);
        Ok(())
    }

    /// Reads at the members in turn while nobody writes, and counts the blocks.
    fn peruse(&mut self, members: &[usize]) -> Result<()> {
        let mut before = self.agreed(members[0], "height")?;
        for _ in 0..PERUSALS {
            clock::wait(LULL, || false);
            let earlier = std::mem::replace(&mut before, self.agreed(members[0], "height")?);
            if earlier == before {
                break;
            }
        }
        let began = clock::real();
        let mut reads = 0;
        for node in members.iter().cycle().take(PERUSALS) {
            reads += self.until(|run| run.workload.peruse(run.machines[*node].api))?;
        }
        let blocks = self.agreed(members[0], "height")?.saturating_sub(before);
        let perusal = Perusal { reads, blocks, time: clock::real() - began };
        self.clients.note(format!("{perusal:?}"));
        self.clients.record().judge.on_perusal(now(), perusal);
        Ok(())
    }
}
