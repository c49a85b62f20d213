//! The founding protocol, by which nodes that don't know each other create a group. No node becomes
//! a validator without its consent, and all start from the same genesis.
//!
//! A [`Draft`] specifies the number of validators and, optionally, which nodes are eligible. Any
//! node that has the draft may **join** with a signed statement. When enough have joined, the
//! founder **proposes** a genesis that lists them. Each validator checks and **signs** it, and
//! never signs another for the same draft. The founder signs last, which **seals** the genesis: a
//! node starts the group once it has all signatures.
//!
//! Until the genesis is sealed, the founder can abort and no node has started. Afterwards every
//! node starts, no matter when or from whom it learns of the seal: the [`Transcript`] only grows,
//! and each part of it is self-authenticating. A malicious founder can propose two validator lists,
//! but a validator that is on both signs only one, so the other group never starts.
//!
//! A member must persist what it has signed before sending it.

mod transcript;

use std::collections::BTreeSet;

use aether_core::{Domain, Hash, MeshId, PublicKey, Signature, wire::Writer};
use aether_light::{Genesis, Validator, Validators};

use self::transcript::Statement;
pub use self::transcript::{Transcript, TranscriptError};

const DRAFT: Domain = Domain::new("aether 2026-12 group draft v1");
const STATEMENT: Domain = Domain::new("aether 2026-12 group founding word v1");
const PROPOSAL: Domain = Domain::new("aether 2026-12 group founding proposal v1");
const CONSENT: Domain = Domain::new("aether 2026-12 group founding consent v1");

/// The parameters of a group to be founded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    /// The group's mesh.
    pub mesh: MeshId,
    /// The group's name.
    pub name: String,
    /// The number of validators, including the founder.
    pub validators: u16,
    /// The founder's key.
    pub founder: PublicKey,
    /// The other keys that may become validators. If empty, any holder of the draft may.
    pub allowed: BTreeSet<PublicKey>,
    /// A random value that distinguishes the founder's drafts. Joining requires knowing it.
    pub nonce: [u8; 16],
    /// The application data of the genesis.
    pub application: Vec<u8>,
}

impl Draft {
    /// Returns the draft's id.
    pub fn id(&self) -> Hash {
        DRAFT.hash(&self.encode())
    }

    /// Returns the number of nodes that are eligible to become validators.
    pub fn eligible(&self) -> usize {
        match self.allowed.len() {
            0 => Validators::MAX,
            others => others + usize::from(!self.allowed.contains(&self.founder)),
        }
    }

    /// Whether the fields are within the limits of the [encoding](Self::encode).
    pub fn is_in_bounds(&self) -> bool {
        (1..=Genesis::MAX_NAME).contains(&self.name.len())
            && (1..=Validators::MAX).contains(&usize::from(self.validators))
            && self.allowed.len() <= Validators::MAX
            && self.application.len() <= Genesis::MAX_APPLICATION
    }

    fn allows(&self, key: &PublicKey) -> bool {
        self.allowed.is_empty() || self.allowed.contains(key) || *key == self.founder
    }

    fn validator_set(&self, keys: impl IntoIterator<Item = PublicKey>) -> Option<Validators> {
        let validators = keys.into_iter().map(|key| Validator { key, stake: 1 });
        Validators::new(validators).ok()
    }

    /// Whether a genesis matches the draft.
    fn matches(&self, genesis: &Genesis) -> bool {
        let Genesis { mesh, name, validators, application, .. } = genesis;
        let is_same = *mesh == self.mesh && *name == self.name && *application == self.application;
        let is_listed = validators.index(&self.founder).is_some();
        let is_equal = validators.iter().all(|validator| validator.stake == 1);
        is_same && is_listed && is_equal && validators.len() == usize::from(self.validators)
    }
}

/// A node's declared intent to take part in a founding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Intent {
    /// The node wants to be a validator.
    Joined,
    /// The node has withdrawn, which is permanent.
    Left,
}

/// The progress of a founding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Waiting for `missing` more validators to join.
    Gathering {
        /// Their number.
        missing: usize,
    },
    /// The validator list is complete, and the `missing` validators have yet to sign it.
    Signing {
        /// Their keys.
        missing: Vec<PublicKey>,
    },
    /// All validators have signed, so the group starts.
    Sealed,
    /// A required node left before the genesis was sealed, so the group will never start.
    Aborted {
        /// That node's key.
        left: PublicKey,
    },
}

/// One member's view of a founding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founding {
    draft: Draft,
    id: Hash,
    me: PublicKey,
    /// Whether this node wants to be a validator if a slot is free.
    wants_vote: bool,
    transcript: Transcript,
}

impl Founding {
    /// Starts taking part in the founding of `draft`.
    pub fn new(draft: Draft, me: PublicKey, wants_vote: bool) -> Self {
        let id = draft.id();
        Self { draft, id, me, wants_vote, transcript: Transcript::default() }
    }

    /// Resumes a founding from a stored transcript.
    pub fn restore(draft: Draft, me: PublicKey, wants_vote: bool, transcript: Transcript) -> Self {
        Self { transcript, ..Self::new(draft, me, wants_vote) }
    }

    /// Returns the draft.
    pub const fn draft(&self) -> &Draft {
        &self.draft
    }

    /// Returns the draft's id.
    pub const fn id(&self) -> &Hash {
        &self.id
    }

    /// Returns the transcript, to be stored and sent to peers.
    pub const fn transcript(&self) -> &Transcript {
        &self.transcript
    }

    /// Whether this node is the founder.
    pub fn is_founder(&self) -> bool {
        self.me == self.draft.founder
    }

    /// Whether the transcript contains a statement from the founder.
    pub fn has_seen_founder(&self) -> bool {
        self.transcript.statement(&self.draft.founder).is_some()
    }

    /// Takes the steps that are due: joining, proposing, signing and sealing. Returns whether the
    /// transcript grew. `now` is in milliseconds since 1970.
    pub fn advance(&mut self, now: u64, sign: impl Fn(&Hash) -> Signature) -> bool {
        let before = self.transcript.len();
        let may_join = self.transcript.proposal.is_none() && self.draft.allows(&self.me);
        if self.wants_vote && may_join && self.transcript.statement(&self.me).is_none() {
            self.declare(Intent::Joined, &sign);
        }
        if !matches!(self.stage(), Stage::Aborted { .. }) {
            self.propose(now, &sign);
            self.sign(&sign);
        }
        self.transcript.len() > before
    }

    fn declare(&mut self, intent: Intent, sign: &impl Fn(&Hash) -> Signature) {
        let signature = sign(&statement_digest(&self.id, intent));
        self.transcript.insert(Statement { key: self.me, intent, signature });
    }

    fn propose(&mut self, now: u64, sign: &impl Fn(&Hash) -> Signature) {
        let wanted = usize::from(self.draft.validators);
        if !self.is_founder()
            || self.transcript.proposal.is_some()
            || self.joined().count() < wanted
        {
            return;
        }
        let Some(validators) = self.draft.validator_set(self.joined().take(wanted)) else { return };
        let Draft { mesh, name, application, .. } = self.draft.clone();
        let genesis = Genesis { mesh, name, time: now, validators, application };
        let Some(digest) = digest(PROPOSAL, &self.id, &genesis) else { return };
        self.transcript.proposal = Some((genesis, sign(&digest)));
    }

    fn sign(&mut self, sign: &impl Fn(&Hash) -> Signature) {
        let Some((genesis, _)) = &self.transcript.proposal else { return };
        let is_listed = genesis.validators.index(&self.me).is_some();
        let others = genesis.validators.len() - 1;
        // The founder signs last.
        let is_due = !self.is_founder() || self.transcript.consents.len() == others;
        if !is_listed || !is_due || self.transcript.consents.contains_key(&self.me) {
            return;
        }
        if let Some(digest) = digest(CONSENT, &self.id, genesis) {
            self.transcript.consents.insert(self.me, sign(&digest));
        }
    }

    /// Merges a peer's transcript. Returns whether anything was new.
    ///
    /// # Errors
    /// A part fails verification. Earlier parts may already have been merged.
    pub fn merge(&mut self, from: &PublicKey, transcript: Transcript) -> Result<bool, Fault> {
        let before = self.transcript.clone();
        let new_proposal = transcript
            .proposal
            .map(|proposal| self.check_proposal(proposal))
            .transpose()?
            .flatten();
        let list =
            new_proposal.as_ref().or(self.transcript.proposal.as_ref()).map(|(it, _)| it.clone());
        let is_listed =
            |key: &PublicKey| list.as_ref().is_some_and(|it| it.validators.index(key).is_some());
        for statement in transcript.statements {
            // Accept a relayed statement only if its signer is the founder or a proposed validator,
            // so that nobody can flood the transcript with keys.
            let matters = statement.key == *from
                || statement.key == self.draft.founder
                || is_listed(&statement.key);
            if matters && self.draft.allows(&statement.key) && self.transcript.is_new(&statement) {
                let digest = statement_digest(&self.id, statement.intent);
                statement
                    .key
                    .verify(&digest, &statement.signature)
                    .map_err(|_| Fault::Signature)?;
                self.transcript.insert(statement);
            }
        }
        if let Some((genesis, signature)) = new_proposal {
            let has_asked =
                |validator: &Validator| self.transcript.statement(&validator.key).is_some();
            if !genesis.validators.iter().all(has_asked) {
                return Err(Fault::NotJoined);
            }
            self.transcript.proposal = Some((genesis, signature));
        }
        let Some(genesis) = &list else { return Ok(self.transcript != before) };
        let digest = digest(CONSENT, &self.id, genesis).ok_or(Fault::Proposal)?;
        for (key, signature) in transcript.consents {
            if self.transcript.consents.contains_key(&key) {
                continue;
            }
            if !is_listed(&key) || key.verify(&digest, &signature).is_err() {
                return Err(Fault::Signature);
            }
            self.transcript.consents.insert(key, signature);
        }
        Ok(self.transcript != before)
    }

    /// Verifies the founder's proposal, and returns it if it is new.
    fn check_proposal(
        &self,
        proposal: (Genesis, Signature),
    ) -> Result<Option<(Genesis, Signature)>, Fault> {
        let (genesis, signature) = &proposal;
        match &self.transcript.proposal {
            Some((transcript, _)) if transcript == genesis => return Ok(None),
            Some(_) => return Err(Fault::Equivocation),
            None => {}
        }
        let digest = digest(PROPOSAL, &self.id, genesis).ok_or(Fault::Proposal)?;
        if !self.draft.matches(genesis) {
            return Err(Fault::Proposal);
        }
        self.draft.founder.verify(&digest, signature).map_err(|_| Fault::Signature)?;
        Ok(Some(proposal))
    }

    /// Withdraws from the founding, which peers learn from the transcript. If this node is a listed
    /// validator that has yet to sign, the founding is aborted.
    ///
    /// # Errors
    /// This node has signed, so the group may start without consulting it again.
    pub fn leave(&mut self, sign: impl Fn(&Hash) -> Signature) -> Result<(), AlreadySigned> {
        if self.transcript.consents.contains_key(&self.me) {
            return Err(AlreadySigned);
        }
        if self.transcript.statement(&self.me).is_some() {
            self.declare(Intent::Left, &sign);
        }
        self.wants_vote = false;
        Ok(())
    }

    /// Returns the nodes that have joined and not left, in the order this node learned of them.
    pub fn joined(&self) -> impl Iterator<Item = PublicKey> {
        let joined = self
            .transcript
            .statements
            .iter()
            .filter(|statement| statement.intent == Intent::Joined);
        joined.map(|statement| statement.key)
    }

    /// Whether a validator has signed the genesis.
    pub fn has_signed(&self, key: &PublicKey) -> bool {
        self.transcript.consents.contains_key(key)
    }

    /// Returns the genesis, once all validators have signed it.
    pub fn sealed(&self) -> Option<&Genesis> {
        let (genesis, _) = self.transcript.proposal.as_ref()?;
        (self.transcript.consents.len() == genesis.validators.len()).then_some(genesis)
    }

    /// Returns the current stage.
    pub fn stage(&self) -> Stage {
        if self.sealed().is_some() {
            return Stage::Sealed;
        }
        let has_left = |key: &PublicKey| {
            self.transcript.statement(key).is_some_and(|statement| statement.intent == Intent::Left)
        };
        if has_left(&self.draft.founder) {
            return Stage::Aborted { left: self.draft.founder };
        }
        let Some((genesis, _)) = &self.transcript.proposal else {
            let missing = usize::from(self.draft.validators).saturating_sub(self.joined().count());
            return Stage::Gathering { missing };
        };
        let unsigned = genesis.validators.iter().map(|validator| validator.key);
        let missing: Vec<_> = unsigned.filter(|key| !self.has_signed(key)).collect();
        match missing.iter().find(|key| has_left(key)) {
            Some(left) => Stage::Aborted { left: *left },
            None => Stage::Signing { missing },
        }
    }
}

fn statement_digest(draft: &Hash, intent: Intent) -> Hash {
    let mut writer = Writer::default();
    writer.array(draft.as_bytes()).u8(transcript::intent_tag(intent));
    STATEMENT.hash(&writer.finish())
}

fn digest(domain: Domain, draft: &Hash, genesis: &Genesis) -> Option<Hash> {
    let mut writer = Writer::default();
    writer.array(draft.as_bytes()).array(genesis.id().ok()?.as_hash().as_bytes());
    Some(domain.hash(&writer.finish()))
}

/// The reason a peer's transcript failed verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// A signature is invalid.
    #[error("invalid signature")]
    Signature,
    /// The proposed genesis does not match the draft.
    #[error("the founder's proposed genesis does not match the ticket")]
    Proposal,
    /// A listed validator never joined.
    #[error("the founder listed validators that did not ask to be validators")]
    NotJoined,
    /// The founder proposed two geneses.
    #[error("the founder proposed two different validator sets: do not trust this founder")]
    Equivocation,
}

/// The error returned when a node tries to leave a founding after signing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node has already signed the validator set, and the group may have started")]
pub struct AlreadySigned;

#[cfg(test)]
mod tests;
