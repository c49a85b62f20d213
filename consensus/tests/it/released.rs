//! Every public path of the first release. This module fails to compile if one disappears.

#![allow(deprecated, unused_imports, reason = "the imports are the test")]

const _: () = {
    use aether_consensus::proto::block::{Block, BlockError, MAX_PAYLOAD, Payload};
};
const _: () = {
    use aether_consensus::proto::checkpoints::{
        Agreed, Checkpoints, Diverged, FACTOR, Judged, MIN_VOLUME, Made, Pending,
    };
};
const _: () = {
    use aether_consensus::proto::compact::{Compact, Name, name};
};
const _: () = {
    use aether_consensus::proto::elections::Elections;
};
const _: () = {
    use aether_consensus::proto::item::{
        Commands, Item, ItemError, LotId, MAX_COMMAND, MAX_LOT, Session,
    };
};
const _: () = {
    use aether_consensus::proto::leaders::Leaders;
};
const _: () = {
    use aether_consensus::proto::message::{Chunk, MAX_CHUNK, MAX_MESSAGE, Message, MessageError};
};
const _: () = {
    use aether_consensus::proto::pace::Pacing;
};
const _: () = {
    use aether_consensus::proto::record::{Memory, Nonce, Record, RecordError, Said};
};
const _: () = {
    use aether_consensus::proto::sessions::{LASTING, Sessions, Skipped, WINDOW};
};
const _: () = {
    use aether_consensus::proto::simplex::{
        Config, Draft, Epoch, Fault, Input, MAX_BACKLOG, Output, Peer, Scheme, Simplex, Tip, To,
        WINDOW,
    };
};
const _: () = {
    use aether_consensus::proto::snapshot::{Head, HeadError, Reading, Writing};
};
const _: () = {
    use aether_consensus::proto::tree::{Changed, Pages, TreeError, change, presence};
};
const _: () = {
    use aether_consensus::{Genesis, GroupId, Validator, Validators};
};
#[cfg(feature = "net")]
const _: () = {
    use aether_consensus::{
        Applied, Blocks, Context, Group, OpenError, Options, Prepare, Sent, State, StateMachine,
        Status, SubmitError, View, conformance,
    };
};
const _: () = {
    use aether_consensus::conformance::{Broken, check};
};

// `aether-light`.
const _: () = {
    use aether_light::sparse::{EMPTY, Entry, Part, Presence, is_right, place};
};
const _: () = {
    use aether_light::{
        Applied, Certificate, CertificateError, Choice, Evidence, EvidenceError, Finality, Genesis,
        GenesisError, GroupId, Handover, Header, HeaderError, Inclusion, LightClient, LightError,
        Proof, ProofError, RowProof, SignedVote, StateRoot, Strict, Validator, Validators,
        ValidatorsError, Verify, Vote,
    };
};
