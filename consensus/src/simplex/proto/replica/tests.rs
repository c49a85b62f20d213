//! Tests of each rule, which script one member's inputs and check its outputs.

use aether_core::{Domain, PublicKey, Signature};
use aether_light::{
    Applied, Choice, Evidence, GroupId, Header, SignedVote, Validator, Validators, Verify, Vote,
};

use super::*;
use crate::simplex::proto::{block::Payload, message::Chunk, pace::Pacing};

mod catch_up;
mod epochs;
mod incarnations;
mod trust;

const SIGNATURE: Domain = Domain::new("aether test signature v1");

/// A scheme that signs with a hash, so that the test can sign for any validator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Mock(PublicKey);

fn sign(key: &PublicKey, digest: &Hash) -> Signature {
    let half = SIGNATURE.hasher().update(key.as_bytes()).update(digest.as_ref()).finish();
    let mut bytes = [0; 64];
    bytes[..32].copy_from_slice(half.as_ref());
    Signature::from_bytes(bytes)
}

impl Verify for Mock {
    fn verify(&self, key: &PublicKey, digest: &Hash, signature: &Signature) -> bool {
        sign(key, digest) == *signature
    }
}

impl Scheme for Mock {
    fn sign(&self, digest: &Hash) -> Signature {
        sign(&self.0, digest)
    }
}

fn group() -> GroupId {
    GroupId::from_hash(Hash::from_bytes([42; 32]))
}

fn key(place: u16) -> PublicKey {
    PublicKey::from_bytes([u8::try_from(place).unwrap() + 1; 32])
}

fn config() -> Config {
    let set = (0..4).map(|place| Validator { key: key(place), stake: 1 });
    Config {
        group: group(),
        epoch: 0,
        validators: Validators::unchecked(set.collect()).unwrap(),
        me: Some(0),
        pacing: Pacing::default(),
        renewal: Duration::from_secs(10),
    }
}

fn begin() -> Tip {
    Tip { view: 0, height: 0, hash: *group().as_hash(), time: 0, applied: 0 }
}

/// A harness around the first of four validators, which leads views 1 and 5. The test plays the
/// other three.
struct Script {
    simplex: Simplex<Mock>,
    now: Time,
}

impl Script {
    /// Starts a validator from these records, without permission to vote yet.
    fn from(records: &[Record], tip: Tip) -> Self {
        let memory = LogState::replay(0, records);
        let simplex = Simplex::new(config(), Mock(key(0)), memory, (tip, None), [7; 16]);
        Self { simplex, now: Time::ZERO }
    }

    /// Starts a validator that has permission to vote.
    fn new() -> Self {
        Self::from(&[], begin()).welcomed()
    }

    fn welcomed(mut self) -> Self {
        let (number, _) = self.simplex.life();
        for from in [1, 2] {
            let (start, known, latest) = ([7; 16], None, None);
            self.hear(from, Message::Welcome { epoch: 0, number, start, known, latest });
        }
        assert!(self.simplex.is_voting());
        self
    }

    fn give(&mut self, input: Input) -> Vec<Output> {
        self.simplex.handle(self.now, input);
        std::iter::from_fn(|| self.simplex.poll_output()).collect()
    }

    fn hear(&mut self, from: u16, message: Message) -> Vec<Output> {
        self.give(Input::Message { from: Peer::validator(from), message })
    }

    fn certify(&mut self, view: u64, choice: Choice) -> Vec<Output> {
        self.hear(1, Message::Certificate(certificate(view, choice, &[1, 2, 3])))
    }

    fn vote(&mut self, from: u16, view: u64, choice: Choice) -> Vec<Output> {
        self.hear(from, Message::Vote(signed(from, view, choice)))
    }

    /// Delivers a proposal from the view's leader.
    fn propose(&mut self, block: &Arc<Block>) -> Vec<Output> {
        let (from, view) = (block.header().proposer, block.header().view);
        let vote = signed(from, view, Choice::Notarize(*block.hash()));
        self.hear(from, Message::Proposal { vote, block: Arc::clone(block) })
    }

    fn judge(&mut self, block: &Block, is_valid: bool) -> Vec<Output> {
        self.give(Input::Verdict { block: *block.hash(), is_valid })
    }

    fn wait(&mut self, time: Duration) -> Vec<Output> {
        self.now = self.now + time;
        self.give(Input::Timeout)
    }
}

fn signed(signer: u16, view: u64, choice: Choice) -> SignedVote {
    let vote = Vote { epoch: 0, view, choice };
    SignedVote { vote, signer, signature: sign(&key(signer), &vote.digest(&group())) }
}

fn certificate(view: u64, choice: Choice, signers: &[u16]) -> Certificate {
    let vote = Vote { epoch: 0, view, choice };
    let votes = signers.iter().map(|signer| (*signer, signed(*signer, view, choice).signature));
    Certificate::new(vote, votes)
}

fn header(view: u64, parent_view: u64, parent: Hash, height: u64) -> Header {
    let zero = Hash::from_bytes([0; 32]);
    Header {
        height,
        epoch: 0,
        view,
        parent_view,
        parent,
        proposer: u16::try_from((view - 1) % 4).unwrap(),
        time: 5,
        items: 0,
        payload: zero,
        applied: Applied { height: 0, root: zero, snapshot: zero },
        next: None,
    }
}

/// Returns a block with an item, so that blocks in one view can differ.
fn block_of(header: Header, item: &[u8]) -> Arc<Block> {
    let mut payload = Payload::default();
    if !item.is_empty() {
        assert!(payload.push(item));
    }
    Arc::new(Block::new(&group(), header, payload))
}

/// Returns a block at height 1.
fn block(view: u64, item: &[u8]) -> Arc<Block> {
    block_of(header(view, 0, *group().as_hash(), 1), item)
}

/// Returns a child of `parent`.
fn child(view: u64, parent_view: u64, parent: &Block, item: &[u8]) -> Arc<Block> {
    let header = header(view, parent_view, *parent.hash(), parent.header().height + 1);
    block_of(header, item)
}

/// Returns the votes that are sent.
fn votes(outputs: &[Output]) -> Vec<Choice> {
    let vote = |output: &Output| match output {
        Output::Send { message: Message::Vote(signed), .. } => Some(signed.vote.choice),
        Output::Send { message: Message::Proposal { vote, .. }, .. } => Some(vote.vote.choice),
        _ => None,
    };
    outputs.iter().filter_map(vote).collect()
}

fn asks_application(outputs: &[Output]) -> bool {
    outputs.iter().any(|output| matches!(output, Output::Verify { .. }))
}

fn is_blamed(outputs: &[Output], of: Fault) -> bool {
    outputs.iter().any(|output| matches!(output, Output::Penalize { fault, .. } if *fault == of))
}

fn finals(outputs: &[Output]) -> Vec<u64> {
    let height = |output: &Output| match output {
        Output::Finalized { block, .. } => Some(block.header().height),
        _ => None,
    };
    outputs.iter().filter_map(height).collect()
}

fn persisted(outputs: &[Output]) -> Vec<&Record> {
    fn record(output: &Output) -> Option<&Record> {
        match output {
            Output::Persist(record) => Some(record),
            _ => None,
        }
    }
    outputs.iter().filter_map(record).collect()
}

#[test]
fn it_notarizes_the_first_proposal_once_when_the_application_takes_it() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    let (one, other) = (block(2, b"one"), block(2, b"other"));
    let asked = script.propose(&one);
    assert!(asks_application(&asked) && votes(&asked).is_empty());
    let outputs = script.judge(&one, true);
    assert_eq!(votes(&outputs), [Choice::Notarize(*one.hash())]);
    let outputs = script.propose(&other);
    assert!(votes(&outputs).is_empty() && !asks_application(&outputs), "{outputs:?}");
    // Further input does not make the validator vote again.
    let outputs = script.propose(&child(3, 2, &one, b"next"));
    assert!(votes(&outputs).is_empty(), "{outputs:?}");
}

#[test]
fn what_the_application_refuses_is_neither_notarized_nor_finalized() {
    for is_valid in [true, false] {
        let mut script = Script::new();
        script.certify(1, Choice::Nullify);
        let block = block(2, b"item");
        script.propose(&block);
        let outputs = script.certify(2, Choice::Notarize(*block.hash()));
        assert!(votes(&outputs).is_empty(), "it isn't judged yet");
        let outputs = script.judge(&block, is_valid);
        let expected = Choice::Finalize(*block.hash());
        assert_eq!(votes(&outputs).contains(&expected), is_valid, "{outputs:?}");
        assert!(!votes(&outputs).contains(&Choice::Notarize(*block.hash())), "that view is over");
    }
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    let block = block(2, b"item");
    script.propose(&block);
    assert!(votes(&script.judge(&block, false)).is_empty());
}

#[test]
fn it_nullifies_when_patience_is_over_and_then_never_finalizes() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    script.give(Input::Work(true));
    let block = block(2, b"item");
    script.propose(&block);
    let mut said = Vec::new();
    for _ in 0..12 {
        said.extend(votes(&script.wait(Duration::from_millis(100))));
    }
    assert!(said.contains(&Choice::Nullify), "{said:?}");
    assert!(votes(&script.judge(&block, true)).is_empty(), "too late to notarize");
    let outputs = script.certify(2, Choice::Notarize(*block.hash()));
    assert!(votes(&outputs).is_empty(), "{outputs:?}");
}

#[test]
fn a_leader_is_skipped_once_and_only_if_its_proposal_is_awaited() {
    let skip = |script: &mut Script| {
        script.simplex.skip_leader(script.now);
        votes(&script.give(Input::Timeout))
    };
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    assert_eq!(skip(&mut script), [], "an idle group stays quiet");
    script.give(Input::Work(true));
    assert_eq!(skip(&mut script), [Choice::Nullify]);
    assert_eq!(skip(&mut script), []);
    script.certify(2, Choice::Nullify);
    script.propose(&block(3, b"item"));
    assert_eq!(skip(&mut script), [], "the leader left after it had proposed");
}

#[test]
fn what_was_finalized_in_an_earlier_incarnation_is_never_nullified() {
    let choice = Choice::Finalize(Hash::from_bytes([9; 32]));
    let vote = Record::Vote(Vote { epoch: 0, view: 1, choice });
    let mut script = Script::from(&[vote], begin()).welcomed();
    script.give(Input::Work(true));
    for _ in 0..40 {
        let outputs = script.wait(Duration::from_millis(100));
        assert!(!votes(&outputs).contains(&Choice::Nullify), "{outputs:?}");
    }
}

#[test]
fn a_vote_is_written_down_with_all_that_it_stands_on_before_it_leaves() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    let block = block(2, b"item");
    script.propose(&block);
    let outputs = script.judge(&block, true);
    let vote = |choice| Record::Vote(Vote { epoch: 0, view: 2, choice });
    let entered = Record::Certificate(certificate(1, Choice::Nullify, &[1, 2, 3]));
    let notarize = vote(Choice::Notarize(*block.hash()));
    let expected = [&Record::Block(Arc::clone(&block)), &entered, &notarize];
    assert_eq!(persisted(&outputs), expected);
    assert!(matches!(outputs.last(), Some(Output::Send { .. })), "{outputs:?}");
    let outputs = script.certify(2, Choice::Notarize(*block.hash()));
    let notarization = certificate(2, Choice::Notarize(*block.hash()), &[1, 2, 3]);
    let finalize = vote(Choice::Finalize(*block.hash()));
    assert_eq!(persisted(&outputs), [&Record::Certificate(notarization), &finalize]);
    // After a restart, the validator recovers and resends its votes.
    let records = script.simplex.memory().records();
    let mut again = Script::from(&records, begin());
    assert_eq!((again.simplex.view(), again.simplex.life().0), (3, 2));
    let (start, known, latest) = ([7; 16], None, None);
    again.hear(1, Message::Welcome { epoch: 0, number: 2, start, known, latest });
    let (start, known, latest) = ([7; 16], None, None);
    let outputs = again.hear(2, Message::Welcome { epoch: 0, number: 2, start, known, latest });
    assert_eq!(votes(&outputs).len(), 2, "{outputs:?}");
    // The validator's own votes from before the restart still count.
    again.vote(1, 2, Choice::Finalize(*block.hash()));
    let outputs = again.vote(2, 2, Choice::Finalize(*block.hash()));
    assert_eq!(finals(&outputs), [1]);
}

#[test]
fn how_a_view_was_entered_is_written_down_even_if_what_ended_the_last_is_final() {
    let mut script = Script::new();
    let block = block(2, b"item");
    script.certify(1, Choice::Nullify);
    script.propose(&block);
    let mut outputs = script.certify(2, Choice::Finalize(*block.hash()));
    assert_eq!(finals(&outputs), [1]);
    // A crash may lose the stored block, so the log must record the view.
    script.give(Input::Work(true));
    outputs.extend((0..12).flat_map(|_| script.wait(Duration::from_millis(100))));
    assert!(votes(&outputs).contains(&Choice::Nullify), "{outputs:?}");
    let entered = certificate(2, Choice::Finalize(*block.hash()), &[1, 2, 3]);
    assert!(persisted(&outputs).contains(&&Record::Certificate(entered)), "{outputs:?}");
    let records = script.simplex.memory().records();
    assert_eq!(Script::from(&records, begin()).simplex.view(), 3);
}

#[test]
fn what_made_a_state_final_is_written_down_at_once() {
    let mut script = Script::new();
    let block = block(2, b"item");
    script.certify(1, Choice::Nullify);
    script.propose(&block);
    script.judge(&block, true);
    script.certify(2, Choice::Notarize(*block.hash()));
    let outputs = script.certify(2, Choice::Finalize(*block.hash()));
    let finalization = certificate(2, Choice::Finalize(*block.hash()), &[1, 2, 3]);
    assert!(persisted(&outputs).contains(&&Record::Certificate(finalization)), "{outputs:?}");
    // If the store loses the block, the log alone is enough to finalize it again.
    let records = script.simplex.memory().records();
    let again = Script::from(&records, begin());
    assert_eq!(again.simplex.tip().height, 1);
}

#[test]
fn votes_are_kept_until_what_is_final_is_stored() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    let block = block(2, b"item");
    script.propose(&block);
    script.judge(&block, true);
    script.certify(2, Choice::Notarize(*block.hash()));
    let outputs = script.certify(2, Choice::Finalize(*block.hash()));
    assert_eq!(finals(&outputs), [1]);
    let floor = Record::Floor { through: (0, 2) };
    assert!(!persisted(&outputs).contains(&&floor), "{outputs:?}");
    let votes = |script: &Script| {
        let records = script.simplex.memory().records();
        records.iter().filter(|record| matches!(record, Record::Vote(_))).count()
    };
    assert_eq!(votes(&script), 2);
    let outputs = script.give(Input::Stored { epoch: 0, view: 2 });
    assert_eq!(persisted(&outputs), [&floor]);
    assert_eq!(votes(&script), 0);
}

#[test]
fn only_validators_votes_count_each_over_its_own_link_and_once() {
    let mut script = Script::new();
    let nullify = |from| signed(from, 1, Choice::Nullify);
    let outputs = script.hear(2, Message::Vote(nullify(1)));
    assert!(is_blamed(&outputs, Fault::Impostor));
    let stranger = SignedVote { signer: 9, ..nullify(1) };
    let from = Peer(9);
    let outputs = script.give(Input::Message { from, message: Message::Vote(stranger) });
    assert!(is_blamed(&outputs, Fault::Impostor));
    let forged = SignedVote { signature: Signature::from_bytes([1; 64]), ..nullify(3) };
    assert!(is_blamed(&script.hear(3, Message::Vote(forged)), Fault::Signature));
    for from in [1, 1, 2] {
        script.vote(from, 1, Choice::Nullify);
        assert_eq!(script.simplex.view(), 1);
    }
    script.vote(3, 1, Choice::Nullify);
    assert_eq!(script.simplex.view(), 2);
}

#[test]
fn votes_of_other_blocks_make_no_quorum() {
    let mut script = Script::new();
    for from in 1..4 {
        let block = Hash::from_bytes([u8::try_from(from).unwrap(); 32]);
        script.vote(from, 1, Choice::Notarize(block));
    }
    assert_eq!(script.simplex.view(), 1);
    let few = certificate(1, Choice::Nullify, &[1, 2]);
    assert!(is_blamed(&script.hear(1, Message::Certificate(few)), Fault::Certificate));
    assert_eq!(script.simplex.view(), 1);
}

#[test]
fn a_certificate_holds_what_is_signed_and_not_what_was_heard() {
    let choice = Choice::Notarize(Hash::from_bytes([1; 32]));
    let mut script = Script::new();
    let forged = Signature::from_bytes([1; 64]);
    let votes = [(0, forged), (1, forged), (2, forged)];
    let vote = Vote { epoch: 0, view: 1, choice };
    let refused = |script: &mut Script| {
        let certificate = Certificate::new(vote, votes);
        is_blamed(&script.hear(1, Message::Certificate(certificate)), Fault::Certificate)
    };
    assert!(refused(&mut script));
    script.vote(3, 1, choice);
    assert!(refused(&mut script), "of a view of which something was heard");
    // The certificate has one vote that was already received, and two new ones.
    let outputs = script.hear(1, Message::Certificate(certificate(1, choice, &[1, 2, 3])));
    assert!(!is_blamed(&outputs, Fault::Certificate));
    assert_eq!(script.simplex.view(), 2);
}

#[test]
fn a_vote_that_was_not_checked_when_it_came_is_checked_in_a_certificate() {
    let choice = Choice::Notarize(Hash::from_bytes([1; 32]));
    let mut script = Script::new();
    // One signer casts a conflicting vote, so that the second certificate is not redundant.
    script.vote(2, 1, Choice::Notarize(Hash::from_bytes([2; 32])));
    script.certify(1, choice);
    // The vote no longer matters, so it is not verified.
    let forged = SignedVote { signature: Signature::from_bytes([1; 64]), ..signed(3, 1, choice) };
    assert!(!is_blamed(&script.hear(3, Message::Vote(forged)), Fault::Signature));
    let votes = [signed(1, 1, choice), signed(2, 1, choice), forged];
    let votes = votes.map(|signed| (signed.signer, signed.signature));
    let certificate = Certificate::new(forged.vote, votes);
    let outputs = script.hear(3, Message::Certificate(certificate));
    assert!(is_blamed(&outputs, Fault::Certificate), "{outputs:?}");
}

#[test]
fn a_proposal_waits_for_its_parents_notarization() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    let parent = block(2, b"parent");
    script.propose(&parent);
    script.judge(&parent, true);
    // Enter view 3 without knowing how view 2 ended.
    script.certify(2, Choice::Nullify);
    let next = child(3, 2, &parent, b"child");
    let outputs = script.propose(&next);
    assert!(!asks_application(&outputs) && votes(&outputs).is_empty(), "{outputs:?}");
    script.certify(2, Choice::Notarize(*parent.hash()));
    let outputs = script.judge(&next, true);
    assert_eq!(votes(&outputs), [Choice::Notarize(*next.hash())]);
}

#[test]
fn a_proposal_beside_what_is_notarized_is_never_taken() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    let (first, other) = (block(2, b"first"), block(2, b"other"));
    script.propose(&first);
    script.judge(&first, true);
    script.certify(2, Choice::Notarize(*other.hash()));
    let outputs = script.propose(&child(3, 2, &first, b"child"));
    assert!(!asks_application(&outputs) && votes(&outputs).is_empty(), "{outputs:?}");
}

#[test]
fn a_proposal_passes_over_a_view_only_if_that_was_nullified() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    let two = block(2, b"two");
    script.propose(&two);
    script.judge(&two, true);
    script.certify(2, Choice::Notarize(*two.hash()));
    let beside = block(3, b"beside");
    let outputs = script.propose(&beside);
    assert!(!asks_application(&outputs) && votes(&outputs).is_empty(), "{outputs:?}");
    script.certify(2, Choice::Nullify);
    let outputs = script.judge(&beside, true);
    assert_eq!(votes(&outputs), [Choice::Notarize(*beside.hash())]);
}

#[test]
fn a_leader_asks_for_what_ended_the_views_that_it_skipped_before_it_builds() {
    let mut script = Script::new();
    script.give(Input::Work(true));
    let outputs = script.certify(4, Choice::Nullify);
    assert_eq!(script.simplex.view(), 5);
    let builds = |outputs: &[Output]| {
        outputs.iter().any(|output| matches!(output, Output::Build { view: 5, .. }))
    };
    assert!(!builds(&outputs), "{outputs:?}");
    let outputs = script.wait(Duration::from_millis(200));
    let ask = Output::Send { to: To::Validators, message: Message::Ask { after: 0 } };
    assert!(outputs.contains(&ask), "{outputs:?}");
    script.certify(1, Choice::Nullify);
    // View 2 has a vote, but no certificate.
    script.vote(3, 2, Choice::Nullify);
    assert!(!builds(&script.certify(3, Choice::Nullify)));
    assert!(builds(&script.certify(2, Choice::Nullify)));
    // The proposal is sent with the certificates that ended those views.
    let mut payload = Payload::default();
    assert!(payload.push(b"item"));
    let applied = header(5, 0, *group().as_hash(), 1).applied;
    let draft = Some(Draft { time: 5, applied, payload, next: None });
    let outputs = script.give(Input::Draft { view: 5, draft });
    let ended = outputs.iter().filter_map(|output| match output {
        Output::Send { to: To::Validators, message: Message::Certificate(it) } => Some(it.vote()),
        Output::Send { message: Message::Proposal { vote, .. }, .. } => Some(&vote.vote),
        _ => None,
    });
    assert!(ended.map(|vote| vote.view).eq(1..=5), "{outputs:?}");
}

#[test]
fn a_block_is_built_anew_if_its_parent_is_no_longer_the_newest() {
    let mut script = Script::new();
    script.give(Input::Work(true));
    (1..5).for_each(|view| drop(script.certify(view, Choice::Nullify)));
    let late = block(4, b"late");
    script.propose(&late);
    script.certify(4, Choice::Notarize(*late.hash()));
    script.judge(&late, true);
    let applied = late.header().applied;
    let mut build = || {
        let mut payload = Payload::default();
        assert!(payload.push(b"item"));
        let draft = Some(Draft { time: 5, applied, payload, next: None });
        script.give(Input::Draft { view: 5, draft })
    };
    let outputs = build();
    let again = Output::Build { view: 5, ancestors: vec![Arc::clone(&late)], even_empty: false };
    assert_eq!(outputs, [again], "it was asked for before the late block was known");
    assert_eq!(votes(&build()).len(), 1);
}

#[test]
fn an_empty_block_ends_what_is_open() {
    let mut script = Script::new();
    (1..4).for_each(|view| drop(script.certify(view, Choice::Nullify)));
    let block = block(4, b"item");
    script.propose(&block);
    script.judge(&block, true);
    let outputs = script.certify(4, Choice::Notarize(*block.hash()));
    let builds = |output: &Output| match output {
        Output::Build { view: 5, ancestors, even_empty: true } => ancestors.len() == 1,
        _ => false,
    };
    assert!(!outputs.iter().any(builds), "there is nothing to agree on");
    let mut asked = (0..200).flat_map(|_| script.wait(Duration::from_millis(50)));
    assert!(asked.any(|output| builds(&output)));
}

#[test]
fn what_a_header_says_of_its_place_is_checked() {
    let good = header(2, 0, *group().as_hash(), 1);
    let state = |height| Applied { height, ..good.applied };
    let bad = [
        Header { height: 2, ..good },
        Header { time: 0, ..good },
        Header { applied: state(1), ..good },
    ];
    for header in bad {
        let tip = Tip { time: 3, ..begin() };
        let mut script = Script::from(&[], tip).welcomed();
        script.certify(1, Choice::Nullify);
        let block = block_of(header, b"item");
        assert!(!asks_application(&script.propose(&block)), "{header:?}");
    }
    let before = Tip { height: 20, applied: 12, view: 1, ..begin() };
    for (applied, item, is_asked) in
        [(13, &b"item"[..], true), (12, b"item", false), (12, b"", true), (11, b"", false)]
    {
        let mut script = Script::from(&[], before).welcomed();
        let header = Header { parent_view: 1, height: 21, applied: state(applied), ..good };
        let outputs = script.propose(&block_of(header, item));
        assert_eq!(asks_application(&outputs), is_asked, "{applied} {item:?}");
    }
}

#[test]
fn only_equivocators_are_reported() {
    let (one, other) = (Hash::from_bytes([1; 32]), Hash::from_bytes([2; 32]));
    let accused = |outputs: &[Output]| {
        let offender = |output: &Output| match output {
            Output::Evidence(evidence) => Some(evidence.offender()),
            _ => None,
        };
        outputs.iter().find_map(offender)
    };
    let mut script = Script::new();
    script.vote(3, 1, Choice::Notarize(one));
    let outputs = script.vote(3, 1, Choice::Notarize(other));
    assert_eq!(accused(&outputs), Some(3));
    let is_report = |output: &Output| {
        matches!(output, Output::Send { to: To::Everybody, message: Message::Evidence(_) })
    };
    assert!(outputs.iter().any(is_report));
    let outputs = script.vote(3, 1, Choice::Notarize(Hash::from_bytes([3; 32])));
    assert_eq!(accused(&outputs), None, "once");

    let mut script = Script::new();
    script.vote(3, 1, Choice::Notarize(other));
    let outputs = script.certify(1, Choice::Notarize(one));
    assert_eq!(accused(&outputs), Some(3), "one vote came to others, one here");

    let mut script = Script::new();
    let all = certificate(1, Choice::Notarize(one), &[0, 1, 2]);
    script.hear(1, Message::Certificate(all));
    // Votes that already have a certificate are not verified until they matter.
    let forged = SignedVote {
        signature: Signature::from_bytes([1; 64]),
        ..signed(3, 1, Choice::Notarize(one))
    };
    script.hear(3, Message::Vote(forged));
    let outputs = script.vote(3, 1, Choice::Notarize(other));
    assert_eq!(accused(&outputs), None, "{outputs:?}");
}

#[test]
fn evidence_is_checked_and_passed_on_once() {
    let vote = |choice| signed(2, 1, choice);
    let (one, other) = (Hash::from_bytes([1; 32]), Hash::from_bytes([2; 32]));
    let real = Evidence::new(vote(Choice::Notarize(one)), vote(Choice::Notarize(other))).unwrap();
    let unsigned =
        SignedVote { signature: Signature::from_bytes([1; 64]), ..vote(Choice::Notarize(other)) };
    let false_one = Evidence::new(vote(Choice::Notarize(one)), unsigned).unwrap();
    let mut script = Script::new();
    assert!(is_blamed(&script.hear(1, Message::Evidence(false_one)), Fault::Evidence));
    let outputs = script.hear(1, Message::Evidence(real));
    assert!(outputs.contains(&Output::Evidence(real)));
    assert!(script.hear(3, Message::Evidence(real)).is_empty());
}

#[test]
fn far_views_and_unwanted_blocks_are_not_held() {
    let mut script = Script::new();
    script.vote(1, WINDOW + 2, Choice::Nullify);
    script.propose(&block(WINDOW + 2, b"far"));
    let before = script.simplex.held();
    let stray = block(2, b"stray");
    script.hear(1, Message::Block(Arc::clone(&stray)));
    assert_eq!(script.simplex.held(), before);
    assert_eq!(before.1, 0);
    script.certify(2, Choice::Notarize(*stray.hash()));
    script.hear(1, Message::Block(stray));
    assert_eq!(script.simplex.held().1, 1, "what a quorum notarized is wanted");
}
