//! Changes the validators of a ledger with staking. Each has one coin at stake, so all weigh alike.

use anyhow::{Context as _, Result, ensure};

use super::Run;
use crate::{
    clock,
    proto::laws::NOTICE,
    workloads::ledger::{self, Staking},
};

impl Run {
    /// Stakes for a new validator, and then takes back the stake of an old one.
    pub(super) fn move_stakes(&mut self, new: Option<usize>, old: Option<usize>) -> Result<()> {
        if let Some(node) = new {
            self.stake(node)?;
            self.await_validators(new, None)?;
        }
        if let Some(node) = old {
            self.unstake(node)?;
            self.await_validators(None, old)?;
            // The term counts in the blocks' time, which may stand still after a wrong clock.
            let id = self.new_request();
            clock::wait_slowly(NOTICE / 10, || self.send(Staking::Redeem, node, id).is_ok());
        }
        Ok(())
    }

    /// Loses a validator with the key that could unstake it, and has the others expel it.
    pub(super) fn vanish(&mut self, node: usize) -> Result<()> {
        self.count("validators that vanished");
        self.kill(node);
        self.write_off(node);
        self.members.remove(&node);
        self.vote(&self.line("expel", &self.machines[node].peer), None, Some(node))
    }

    fn stake(&mut self, node: usize) -> Result<()> {
        let [id, redemption] = [(); 2].map(|()| self.new_request());
        self.until(|run| {
            // A recovery or a double vote may have left an earlier stake to redeem first.
            run.send(Staking::Stake, node, id)
                .inspect_err(|_| _ = run.send(Staking::Redeem, node, redemption))
        })
    }

    fn unstake(&mut self, node: usize) -> Result<()> {
        let id = self.new_request();
        self.until(|run| {
            let sent = run.send(Staking::Unstake, node, id);
            let Err(error) = &sent else { return sent };
            if !run.voters()?.contains(&node) {
                return Ok(());
            }
            // A validator that a recovery has named may have no stake to take back yet.
            if ["no coins are staked", "has left"]
                .iter()
                .any(|words| format!("{error:#}").contains(words))
            {
                run.stake(node)?;
            }
            sent
        })
    }

    /// Returns a request id that the staker hasn't used.
    fn new_request(&mut self) -> u64 {
        self.count("requests about stakes");
        self.counted("requests about stakes")
    }

    fn send(&mut self, change: Staking, node: usize, id: u64) -> Result<()> {
        let member = self.any_member()?;
        let sent =
            ledger::change_stake(self.machines[member].api, change, &self.machines[node].peer, id);
        let outcome = sent.as_ref().map_or_else(ToString::to_string, |()| "ok".to_owned());
        self.clients.note(format!("node {member}: {change:?} for {node} -> {outcome}"));
        sent.with_context(|| format!("{change:?} for node {node}"))
    }

    fn await_validators(&mut self, new: Option<usize>, old: Option<usize>) -> Result<()> {
        self.count("elections");
        self.until(|run| {
            let is_known = run.clients.attached().iter().all(|node| run.knows(*node, new, old));
            ensure!(is_known, "a change of stakes doesn't take effect at every member");
            Ok(())
        })
    }
}
