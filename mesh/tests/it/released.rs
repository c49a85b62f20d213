//! Every public path of the first release. This module fails to compile if one disappears.

#![allow(deprecated, unused_imports, reason = "the imports are the test")]

const _: () = {
    use aether_mesh::proto::access::{
        Broken, CLOCK_SKEW, Capability, CapabilityError, Config, Grant, Holder, Input, Invite,
        Issuer, Keeper, MAX_CAPABILITY, MAX_LINKS, MAX_REVOCATIONS, MAX_STATEMENTS, MAX_TERM,
        Membership, Message, Noted, Output, ParseRoleError, Pass, REVOCATION_LASTS, Refusal,
        Revocation, RevocationError, Revocations, Role, Ticket, TokenError, Wall, genesis_text,
        parse_genesis,
    };
};
const _: () = {
    use aether_mesh::proto::blob::fetch::{
        Blame, Config, Failure, Fetch, Input, Output, Reason, Stats, Trouble,
    };
};
const _: () = {
    use aether_mesh::proto::blob::finder::{
        Config, Finder, Here, Input, MAX_ENOUGH, MAX_IDS, MAX_SHOUT, Output, Shout, Stats, TOPIC,
    };
};
const _: () = {
    use aether_mesh::proto::blob::frame::{
        Frame, FrameError, MAX_ASK_GROUPS, MAX_ASK_RUNS, MAX_ASKS, MAX_FRAME, MAX_HELD_RUNS,
        MAX_PIECE, STREAM, Why,
    };
};
const _: () = {
    use aether_mesh::proto::blob::ranges::Ranges;
};
const _: () = {
    use aether_mesh::proto::blob::serve::{Config, Fault, Input, Output, Serve, Stats, StreamId};
};
const _: () = {
    use aether_mesh::proto::blob::{
        BlobId, Eviction, GROUP, PIECE, Ranges, bytes_of, first_piece, groups_of, last_group,
    };
};
const _: () = {
    use aether_mesh::proto::budget::{Budget, Channel, Config, Fault, Input, Output, Rate};
};
const _: () = {
    use aether_mesh::proto::envelope::{
        Envelope, EnvelopeError, Header, MAX_PAYLOAD, OVERHEAD, TopicId, gossip_id,
    };
};
const _: () = {
    use aether_mesh::proto::inbox::{Config, Inbox, Input, Origin, Output, Stats, Verdict};
};
const _: () = {
    use aether_mesh::proto::link::{
        Frame, FrameError, Have, MAX_ENTRIES, MAX_FRAME, Tip, Tips, Want,
    };
};
const _: () = {
    use aether_mesh::proto::outbox::{Config, Input, Outbox, Output};
};
const _: () = {
    use aether_mesh::proto::reference::{Malformed, Reference, TAG};
};
const _: () = {
    use aether_mesh::proto::roster::{
        Card, CardError, Config, Input, MAX_UPDATES, Member, Message, Output, Profile, Roster,
        Update,
    };
};
const _: () = {
    use aether_mesh::proto::service::balancer::{
        AttemptId, Balancer, BreakerConfig, BreakerState, BudgetConfig, Call, CallId, Config,
        Decision, Ended, Hedge, Input, InstanceId, Listed, Outcome, Output, OwnerKey, Target, View,
        Why,
    };
};
const _: () = {
    use aether_mesh::proto::service::directory::{
        Announcement, AnnouncementError, Config, Directory, Event, Health, Input, Instance, Listed,
        Load, MAX_ANNOUNCEMENT, MAX_ENDPOINTS, MAX_INSTANCES, MAX_NAME, MAX_TOLD, Message, Output,
        Refusal, Stats, TOPIC, Told,
    };
};
const _: () = {
    use aether_mesh::proto::service::frame::{
        CallError, Code, Frame, FrameError, MAX_CHUNK, MAX_FRAME, MAX_MESSAGE, MAX_NAME, Payload,
        Request, Shape, Trace,
    };
};
const _: () = {
    use aether_mesh::proto::service::session::caller::{
        Call, Caller, Config, Input, Outcome, Output, Unsent,
    };
};
const _: () = {
    use aether_mesh::proto::service::session::server::{Config, Ending, Input, Output, Server};
};
const _: () = {
    use aether_mesh::proto::service::session::{
        Caller, FREE_CREDIT, Fault, ITEM_OVERHEAD, MAX_ITEM, STREAM_CREDIT, Server,
    };
};
#[cfg(feature = "net")]
const _: () = {
    use aether_mesh::access::{
        AccessStatus, Broken, CLOCK_SKEW, Capability, CapabilityError, Config, EnterError, Genesis,
        GenesisError, Grant, Holder, Invite, Issuer, MAX_TERM, Membership, MembershipFileError,
        MeshId, ParseRoleError, Pass, PeerAccess, PublicKey, Refusal, Revocation, RevocationError,
        Revocations, Role, SecretKey, Ticket, TokenError, Wall, genesis_text, membership_file,
        parse_genesis, remembered, wall_now,
    };
};
#[cfg(feature = "net")]
const _: () = {
    use aether_mesh::blobs::{
        AddError, Added, BeginError, BlobInfo, BlobStatus, BlobStore, Blobs, Collection,
        CollectionError, Config, Download, Encoder, Entry, Eviction, ExportError, FileError, GROUP,
        GetError, Getting, MAX_READ, MAX_SIZE, OpenError, Options, Pin, PinError, Progress,
        ProveError, QuotaExceeded, Reach, ReadError, Reader, RemoveError, WriteError, Writer,
        encoded_len, groups,
    };
};
#[cfg(feature = "net")]
const _: () = {
    use aether_mesh::identity::{
        IdentityError, generate, load, load_or_create, peer_id, public_key, save,
    };
};
#[cfg(feature = "net")]
const _: () = {
    use aether_mesh::services::{
        Announced, Call, CallError, CallFailed, Calling, Client, Code, Config, Context,
        DEFAULT_DEADLINE, EveryAnswer, Failure, Hedge, Items, Replies, ServeError, Service,
        ServiceInstance, Serving, Trace,
    };
};
#[cfg(feature = "net")]
const _: () = {
    use aether_mesh::{
        AcceptError, AccessError, Announced, BlobStore, Blobs, BlockError, Builder, Call,
        CallFailed, Calling, Client, Closed, Config, Connection, Context, Direction, Event,
        Failure, GetError, Hedge, Incoming, Items, Limits, MAX_INLINE, MAX_MESSAGE,
        MAX_STREAM_NAME, MAX_TOPIC_NAME, Member, MemberEvent, MemberEvents, Message,
        MetricsRegistry, Multiaddr, NetworkStatus, Node, OpenError, PeerId, Preset, PublishError,
        PullError, Receipt, Replies, Roles, ServeError, Service, Serving, SpawnError, Stream,
        Subscription, Topic, TopicError,
    };
};
const _: () = {
    use aether_mesh::BlobId;
};
// Variants of renamed enums.
const _: () = {
    use aether_mesh::{blobs::Reach::Blob, proto::blob::frame::Why::NotHeld};
};
