//! Every public path of the first release. This module fails to compile if one disappears.

#![allow(deprecated, unused_imports, reason = "the imports are the test")]

const _: () = {
    use aether_crdt::proto::access::{
        Access, Began, ChangeError, Full, Incarnations, Left, MAX_INCARNATIONS, MAX_NAMED,
        MAX_OPERATIONS, ModeError, Pending, Pinned, Refusal, Standing, Void,
    };
};
const _: () = {
    use aether_crdt::proto::archive::{
        ArchiveError, Contents, Decoder, Encoder, Export, Part, Record,
    };
};
const _: () = {
    use aether_crdt::proto::book::salvage::{KEPT, Left, entry, read};
};
const _: () = {
    use aether_crdt::proto::book::{
        Book, Catalog, Counting, Dropped, Known, Staged, Stored, Taken, Walker, changes, entry,
        file, file_row, is_appended, is_kept, last, name, order, part,
    };
};
const _: () = {
    use aether_crdt::proto::compact::{Found, find};
};
const _: () = {
    use aether_crdt::proto::document::anchor::{Anchor, Bias};
};
const _: () = {
    use aether_crdt::proto::document::body::{
        Body, Broken, CommitError, Committed, LoadError, Refused, Settings,
    };
};
const _: () = {
    use aether_crdt::proto::document::content::{
        Content, Expand, Mark, Node, ObjId, OpRef, PLACEHOLDER, Prop, Scalar, Span, TextUnit,
    };
};
const _: () = {
    use aether_crdt::proto::document::copy::{Copy, LINK, Source};
};
const _: () = {
    use aether_crdt::proto::document::draft::{Draft, MergeError};
};
const _: () = {
    use aether_crdt::proto::document::edit::{Edit, EditError, Edited};
};
const _: () = {
    use aether_crdt::proto::document::op::{check, read_op, write_op};
};
const _: () = {
    use aether_crdt::proto::document::patch::{Misfit, Patch, PatchAction};
};
const _: () = {
    use aether_crdt::proto::document::rules::{MAX_DEPTH, Why};
};
const _: () = {
    use aether_crdt::proto::document::state::{
        APPLY_CHANGES, Config, Document, FLUSH_BYTES, FLUSH_OPERATIONS, Origin, Output, Received,
        Slept,
    };
};
const _: () = {
    use aether_crdt::proto::document::template::{ACTOR, TEXT, Template};
};
const _: () = {
    use aether_crdt::proto::document::typed::{Counter, Misshapen, Text, TypedError};
};
const _: () = {
    use aether_crdt::proto::document::undo::{
        History, MAX_ALIASES, MAX_STEPS, MAX_UNIT, MAX_UNITS,
    };
};
const _: () = {
    use aether_crdt::proto::document::view::{View, ViewError};
};
const _: () = {
    use aether_crdt::proto::document::weight::{DEFAULT_LIMIT, MAX_LANES, MAX_LIMIT};
};
const _: () = {
    use aether_crdt::proto::document::{
        Accepted, Action, ActorId, Change, ChangeHash, Column, ColumnError, DecodeError, Index,
        Key, Kind, MAX_CHUNK, MAX_COUNTER, MAX_DEPS, MAX_INCREMENT, MAX_KEY, MAX_MARK_NAME,
        MAX_MARK_VALUE, MAX_MARKS, MAX_MESSAGE, MAX_OP, MAX_OPERATIONS, MAX_TIME, ObjectId, OpId,
        Row, Rule, SLACK, Value, Why,
    };
};
const _: () = {
    use aether_crdt::proto::entry::{
        AccessError, AccessOp, Authority, Broken, Checked, Collection, CollectionId, Content,
        Draft, DraftError, Entry, FeedPin, Group, Header, HeaderError, Kind, MAX_ACCESS_OP,
        MAX_FRONTIER, MAX_GROUPS, MAX_HEADER, MAX_OPS, MAX_OVER, MAX_PAYLOAD, MAX_PINS,
        MAX_ROWS_PER_FEED, MAX_RUNS, Misfit, Payload, PayloadError, Place, Run,
    };
};
const _: () = {
    use aether_crdt::proto::feed::{
        Chains, Evidence, Feed, Kept, Lane, Lanes, Node, Nodes, Placed, Rebased, Shape, Tip,
    };
};
const _: () = {
    use aether_crdt::proto::frontier::{Citing, LAZY, MAX_LAZY, is_settled, missing};
};
const _: () = {
    use aether_crdt::proto::id::{Dot, EntryId, FeedId, Position, SpaceId, Tag};
};
const _: () = {
    use aether_crdt::proto::map::counter::{own, sum, value};
};
const _: () = {
    use aether_crdt::proto::map::{
        Action, Alive, Applied, Batch, Change, Drafted, Edit, EditError, Element, Entries, Feeds,
        Keys, MAX_KEY, MAX_NAMED, MAX_OVER, MAX_VALUE, Op, OpError, Placed, Rule, WriteError,
        apply, apply_to, check_totals, clear, dots, draft, find, get, scan, state_hash,
    };
};
const _: () = {
    use aether_crdt::proto::partitions::answer::{
        Answer, Context, Joined, JoinedPage, Page, join, join_pages,
    };
};
const _: () = {
    use aether_crdt::proto::partitions::gather::{Config, Gather, Input, Output};
};
const _: () = {
    use aether_crdt::proto::partitions::keeper::{
        Comparison, Config, Input, Keeper, Output, Progress, Role,
    };
};
const _: () = {
    use aether_crdt::proto::partitions::message::{
        Ask, Declined, MAX_MESSAGE, MAX_PAGE, MAX_PAGE_KEYS, Said, named, read_all_rows,
        read_context, read_elements, write_context, write_elements,
    };
};
const _: () = {
    use aether_crdt::proto::partitions::placement::{
        Level, MAX_MEMBERS, MAX_PARTITIONS, MAX_REPLICAS, Partitioning, PartitioningError,
        Placement, Standing, config, genesis_of, items, members,
    };
};
const _: () = {
    use aether_crdt::proto::partitions::{
        Answer, Ask, Comparison, Context, Declined, Gather, Joined, JoinedPage, Keeper, Level,
        Page, Partitioning, PartitioningError, Placement, Progress, Role, Said, Standing,
        genesis_of, join, join_pages,
    };
};
const _: () = {
    use aether_crdt::proto::presence::{
        Config, Heard, Input, MAX_AUTHORS, MAX_BYTES, MAX_NAME, MAX_VALUE, MAX_VALUES, Message,
        Output, Presence, SetError,
    };
};
const _: () = {
    use aether_crdt::proto::replica::{
        Change, Config, Fault, Input, Keys, Offered, OpenError, Output, Replica, WriteError,
    };
};
const _: () = {
    use aether_crdt::proto::rows::{Base, Changes, Noted, Overlay, Rows, Scanned};
};
const _: () = {
    use aether_crdt::proto::space::{Genesis, GenesisError, Mode, Role};
};
const _: () = {
    use aether_crdt::proto::sync::{
        Gathered, MAX_MESSAGE, MAX_NOT, MAX_ROWS, MAX_UNACKED, MAX_UNACKED_BYTES, Message, Named,
        Receiving, Row, digest, read_rows, write_rows,
    };
};
const _: () = {
    use aether_crdt::proto::time::{DOOR, Hybrid, MAX_LEAD, Wall};
};
#[cfg(feature = "net")]
const _: () = {
    use aether_crdt::{
        ChangeAccessError, ChangeError, Changed, ClosedSpace, CompactError, CompactProgress,
        Compacted, CopyError, CopyState, Counter, Cursor, CursorPosition, Document, DocumentError,
        Draft, ExportError, ExportProgress, ImportError, Imported, Key, Level, LookupError, Map,
        MapBatch, Member, MergeError, Missed, Mode, OpenError, ParseCursorError, PartitionCopy,
        PartitionError, PartitionMember, PartitionStatus, PartitionedMap, Partitioning,
        PartitioningError, PatchEvent, Patches, Presence, PresenceChanges, PresenceError,
        PresenceEvent, Present, REPAIRED, Register, RepairError, RepairProgress, Repaired,
        Revision, Role, ScanCursor, ScanPage, Set, Space, Spaces, StartError, Status, Ticket,
        TicketError, Watch, WriteError, WriteFailed, repair_spaces,
    };
};
