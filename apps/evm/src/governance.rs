//! A member's side of governing: reading what has been decided, and voting.

use aether_consensus::{ReadRows, SubmitError};
use aether_core::SecretKey;
use alloy_primitives::{Address, U256};

use crate::{
    chain::{Chain, ChainError},
    decision::{Decision, Right},
    env::wall,
    machine::{Command, Schedule},
    rows::{self, Head},
    settings::{self, CONTRACT_SIZE, Settings, TRANSACTION_GAS},
    vm::Vm,
    votes::{
        self,
        proto::{self, OpenVote, Petition, Support, Tally, Vote},
    },
};

/// How long a vote counts, in milliseconds.
const VOTE_LIFETIME: u64 = 7 * 24 * 3_600_000;

/// What has been decided about a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Governance {
    /// The settings of the next block.
    pub settings: Settings,
    /// The account that may decide alone.
    pub governor: Option<Address>,
    /// The list of senders, which counts while the settings restrict them.
    pub senders: Vec<Address>,
    /// The list of deployers, which counts while the settings restrict them.
    pub deployers: Vec<Address>,
    /// A version of the rules that has yet to begin, and the block that was named for it.
    pub upgrade: Option<(U256, U256)>,
}

impl Governance {
    pub(crate) fn read(vm: &Vm, rows: &dyn ReadRows) -> Self {
        Self {
            settings: vm.settings(rows),
            governor: settings::governor(&vm.state(rows)),
            senders: settings::list(rows, Right::Send),
            deployers: settings::list(rows, Right::Deploy),
            upgrade: Schedule::read(vm, rows).and_then(|schedule| schedule.pending()),
        }
    }

    /// Returns the [initial decisions](crate::ChainConfig::decisions) of a new chain like this one.
    pub fn decisions(&self) -> Vec<Decision> {
        let Settings { transaction_gas: gas, contract_size: size, .. } = self.settings;
        let changed = [
            (gas != TRANSACTION_GAS).then_some(Decision::TransactionGas(gas)),
            (size != CONTRACT_SIZE).then_some(Decision::ContractSize(size)),
            self.settings.fee_recipient.map(|account| Decision::FeeRecipient(Some(account))),
            self.settings.restricts_senders.then_some(Decision::Restrict(Right::Send, true)),
            self.settings.restricts_deployers.then_some(Decision::Restrict(Right::Deploy, true)),
        ];
        let senders = self.senders.iter().map(|one| Decision::Allow(Right::Send, *one, true));
        let deployers = self.deployers.iter().map(|one| Decision::Allow(Right::Deploy, *one, true));
        changed.into_iter().flatten().chain(senders).chain(deployers).collect()
    }

    /// Whether a decision would change nothing.
    fn holds(&self, decision: Decision) -> bool {
        match decision {
            Decision::Allow(Right::Send, one, is_on) => self.senders.contains(&one) == is_on,
            Decision::Allow(Right::Deploy, one, is_on) => self.deployers.contains(&one) == is_on,
            Decision::Mint(..) => false,
            Decision::Governor(account) => self.governor == account,
            Decision::Rules(version) => self.settings.rules == version && self.upgrade.is_none(),
            other => self.settings.with(other) == self.settings,
        }
    }
}

/// What has become of a vote.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Voted {
    /// The proposal needs more votes.
    Open(OpenVote),
    /// The proposal has passed.
    Passed,
    /// The proposal changes nothing, or has created its ether without this vote. In that case,
    /// voting once more proposes to create as much again.
    Needless,
}

/// The votes that a member knows of.
struct Standing {
    rules: u64,
    tally: Tally,
    petition: Petition,
    open: Vec<OpenVote>,
}

impl Chain {
    /// Returns the settings of the block after this member's latest; `None` before the genesis
    /// block, and after the member has stopped.
    pub fn settings(&self) -> Option<Settings> {
        self.publisher.latest().map(|snapshot| snapshot.settings)
    }

    /// Returns what has been decided, as of this member's latest block.
    ///
    /// # Errors
    /// The chain has not started, or the member has stopped.
    pub async fn governance(&self) -> Result<Governance, ChainError> {
        let snapshot = self.publisher.latest().ok_or(ChainError::NotStarted)?;
        let vm = self.vm.clone();
        Ok(snapshot.read(move |rows| Governance::read(&vm, rows)).await?)
    }

    /// Returns the proposals that wait for more votes, as far as this member knows.
    ///
    /// # Errors
    /// The member has stopped.
    pub async fn open_votes(&self) -> Result<Vec<OpenVote>, ChainError> {
        Ok(self.standing().await?.open)
    }

    /// Votes for a list of decisions, with the key of a validator's node. They are carried out
    /// together once validators with more than two thirds of the stake have voted for the same
    /// list, in any order. A vote counts for 7 days.
    ///
    /// # Errors
    /// The vote is [refused](SubmitError::Refused), or wasn't confirmed.
    pub async fn vote(&self, key: &SecretKey, decisions: &[Decision]) -> Result<Voted, ChainError> {
        let decisions = proto::proposal(decisions).map_err(refused)?;
        let _turn = self.voting.lock().await;
        let mut standing = self.current_standing().await?;
        if self.has_decided(&decisions).await? {
            return Ok(Voted::Needless);
        }
        let is_late = standing.tally.is_late(&key.public(), &decisions);
        let expires = wall().max(standing.tally.now) + VOTE_LIFETIME;
        loop {
            let support = Support { decisions: decisions.clone(), expires };
            let cast = self.cast(key, support, standing).await;
            if cast.is_err() && self.has_decided(&decisions).await? {
                return Ok(Voted::Needless);
            }
            cast?;
            standing = self.standing().await?;
            match standing.open.iter().find(|open| open.decisions == decisions) {
                // Votes that were cast at the same time have yet to come in one command.
                Some(open) if standing.rules < 2 && open.stake >= open.quorum => {}
                // The others' votes were enough, and came just before this one.
                Some(_) if standing.rules >= 2 && self.has_decided(&decisions).await? => {
                    self.cast(key, Support { decisions, expires: 0 }, standing).await?;
                    return Ok(Voted::Needless);
                }
                Some(open) => return Ok(Voted::Open(open.clone())),
                None if is_late => return Ok(Voted::Needless),
                None => return Ok(Voted::Passed),
            }
        }
    }

    /// Withdraws a validator's open vote for a list of decisions.
    ///
    /// # Errors
    /// There is no such vote, the chain has rules version 1, or the withdrawal wasn't confirmed.
    pub async fn withdraw_vote(
        &self,
        key: &SecretKey,
        decisions: &[Decision],
    ) -> Result<(), ChainError> {
        let decisions = proto::proposal(decisions).map_err(refused)?;
        let _turn = self.voting.lock().await;
        let standing = self.current_standing().await?;
        let open = standing.open.iter().find(|open| open.decisions == decisions);
        if !open.is_some_and(|open| open.voters.contains(&key.public())) {
            return Err(refused("this node has no open vote for exactly these changes"));
        }
        if standing.rules < 2 {
            return Err(refused("a vote to leave rules version 1 stays until it is 7 days old"));
        }
        self.cast(key, Support { decisions, expires: 0 }, standing).await
    }

    async fn has_decided(&self, decisions: &[Decision]) -> Result<bool, ChainError> {
        let governance = self.governance().await?;
        Ok(decisions.iter().all(|decision| governance.holds(*decision)))
    }

    async fn cast(
        &self,
        key: &SecretKey,
        support: Support,
        standing: Standing,
    ) -> Result<(), ChainError> {
        let group = self.group().id();
        let votes = match standing.rules {
            1 => standing.petition.with(Vote::new(&group, key, 0, support)),
            _ => vec![Vote::new(&group, key, standing.tally.next_number(&key.public()), support)],
        };
        let applied = self.group().submit(&Command::Ballot(proto::encode(&votes).into())).await?;
        self.publisher.publish(applied.height).await?;
        applied.reply.map_err(refused)
    }

    /// Catches up with all that is final, and returns the votes.
    async fn current_standing(&self) -> Result<Standing, SubmitError> {
        let height = self.group().query(|_, view| view.height()).await?;
        self.publisher.publish(height).await?;
        self.standing().await
    }

    async fn standing(&self) -> Result<Standing, SubmitError> {
        let validators = self.group().status().await?.validators;
        let reading = self.group().query_local(move |machine, view| {
            // By the chain's clock, so that all members agree on which votes have expired.
            let now = rows::read::<Head>(view, rows::HEAD).map_or(0, |head| head.time);
            let rules = machine.vm.settings(view).rules;
            let tally = votes::read(view, &validators, now);
            let mut petition = machine.petition.borrow().clone();
            petition.prune(&validators, now);
            let open = match rules {
                1 => Vec::from_iter(petition.open(&validators)),
                _ => tally.open(),
            };
            Standing { rules, tally, petition, open }
        });
        reading.await
    }
}

fn refused(reason: impl ToString) -> ChainError {
    SubmitError::Refused { reason: reason.to_string() }.into()
}
