//! The one table of what an operator should do about a replicated service, whatever its engine.
//!
//! In a text, `{node}` is the member concerned, and `` `$ verb` `` is the service's own command,
//! such as `aether kv verb --store NAME`. The [subject](super::Subject::advice) fills both in.

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Advice(pub(super) &'static str);

/// Defines rows, and a list of them.
macro_rules! rows {
    ($(#[$doc:meta])* $list:ident { $($name:ident = $text:literal;)* }) => {
        $(pub const $name: Advice = Advice($text);)*
        $(#[$doc])*
        pub const $list: &[Advice] = &[$($name),*];
    };
}

rows! {
    /// The rows that fit every service.
    FOR_ALL {
        FAILED = "mend the cause that the log of {node} names, and restart it; if its data is \
            damaged, run `aether repair` while it is stopped";
        DISK_FULL = "free up disk space on {node}, or check its disk";
        CLOCK = "set the clock of {node} with NTP; if it is right, set the others' clocks";
        DUPLICATE_KEY = "stop one of the two processes that have the key of {node}, and restart \
            the other; a further node needs a key and a data folder of its own";
        OLDER_RELEASE =
            "install a newer release on {node} (see `aether upgrade --help`), and restart it";
        STOPPED_ELSEWHERE = "run `$ status` on {node} for the cause and the way back";
        WIPED = "if this node has lost its data, run `$ ticket` on that member, and \
            `$ join TICKET` here; otherwise remove this node there";
        UNKNOWN = "see the log";
    }
}

rows! {
    /// The rows for groups, ledgers and chains.
    FOR_SIMPLEX {
        IMPORTING = "keep the founder's node running until block 0 exists";
        ABSENT = "start these validators, or check the connection to them: {node}; one that has \
            lost its data needs `$ join TICKET`";
        SILENT = "run `aether doctor` on the other validators";
        LOST_QUORUM = "if they or their votes are lost for good, run `$ recover`";
        LOST_VOTES = "wait a moment, and run `aether doctor` on the other validators";
        LOST_DATA = "if too few validators have kept their data, run `$ recover`";
        UNADMITTED = "wait a moment, and start the followers too; if all validators were moved \
            and a follower is gone for good, run `$ admit`";
        UNADMITTED_ALONE = "start the other members, which may have later blocks; if any may be \
            lost, run `$ recover`, so that new tickets reject their proofs; once this node has \
            all, run `$ admit`";
        CATCHING_UP = "wait, and use another member meanwhile";
        NO_BLOCKS = "it may be fetching a snapshot; if this lasts, start the members that have \
            the blocks, and compare the copies with `$ recover --dry-run`; if none has them, \
            restore a backup or run `$ recover`";
        LAST_COPY = "keep this node running, and its disk, until {node} has them";
        NOT_VOTING = "stop no other validator; if this lasts, run `aether doctor` on {node}";
        FAILING_LEADER = "run `aether doctor` on {node}, and check its clock, load and network";
        RESYNC = "to fetch another member's copy instead, run `$ resync` on {node}";
        FORKED = "compare the copies with `$ recover --dry-run`; to take the others' history, run \
            `$ resync` on {node}; if its own is the right one, run `$ recover --force` on {node} \
            instead; if all have halted, run that on the copy to keep";
        DIVERGED = "restart {node} with the release that the others run, which executes the \
            blocks again; if it still differs, run `$ resync` on {node}";
        DISPUTED = "restart all validators with one corrected release, which executes the blocks \
            again; if they still differ, run `$ recover --force` where the state is right";
        DIFFERS = "compare the copies with `$ recover --dry-run`; if it is wrong, run \
            `$ resync --force` on {node}";
        RECOVERED = "if you agree, run `$ ticket` on {node}, and then `$ join TICKET` here";
        LEFT_BEHIND = "run `$ ticket` here, and then `$ join TICKET` on {node}; if the recovery \
            was a mistake, join here with that node's ticket and --force, which loses all blocks \
            since";
        CLOCKS_DIFFER = "too few clocks agree to tell which is wrong: set both with NTP";
        CONFIRM_BLOCK_TIME = "set its clock; if that is right, run `$ confirm-time` on {node}, \
            which can't be undone";
        BLOCK_TIME_AHEAD = "set this node's clock if it is slow; otherwise blocks keep that date \
            until it has come, because their time never goes back";
    }
}

rows! {
    /// The rows for groups alone, whose commands also take the name of a ledger or a chain.
    FOR_GROUPS {
        EQUIVOCATED = "its key ran on two nodes, or is stolen: join a node with a new key, and \
            run `$ elect NEW --replace {node}` on the other validators";
    }
}

rows! {
    /// The rows for stores, sharded maps and brokers.
    FOR_RAFT {
        UNANSWERED = "check that a member is running and listed by `aether peers`, and run \
            `aether doctor` there, since members without a majority admit no node; to cancel, \
            run `$ forget`";
        TOO_FEW_MEMBERS = "run `$ join TICKET` on more nodes";
        ELECTING = "an election takes a few seconds; if this persists, check the members' \
            connections and disks";
        CUT_OFF = "check the network between this node and {node}, in both directions; meanwhile, \
            use another member";
        CUT = "check the network between {node}, in both directions";
        NO_LEADER = "check the connection from {node} to the leader";
        BEHIND = "wait for {node} to catch up before you stop another node";
        NO_COPY = "{node} has lost its data: run `$ join TICKET` on that node";
        NO_REPORT = "ask another member: this node can't reach the leader that {node} follows";
        LOST_MAJORITY = "start the nodes that are down; if their data is permanently lost, back \
            up this node's replica with `$ backup FILE`, then run `$ recover`";
        AWAITS_MEMBERS = "start all members, which may have later writes; if one is lost for \
            good, run `$ recover`";
        RESTORED = "start the voters that were not restored, and any nodes that joined after the \
            backup; if they are no majority, run `$ recover`";
        SUPERSEDED = "get the new ticket by running `$ ticket` on {node}, then run \
            `$ join TICKET` on this node; joining deletes this node's old data, which you can \
            save first with `$ backup FILE`";
        REJOIN = "run `$ backup FILE`, since writes that only this copy has will be lost, then \
            `$ forget` and `$ join TICKET`";
        RECOVER_ELSEWHERE = "run `$ backup FILE`, since writes that only this copy has will be \
            lost; start the nodes that are down, and if that makes no majority, run `$ recover` \
            on {node}";
        CONFIRM_STORE_TIME =
            "set that clock; if it is right, run `aether kv confirm-time` on {node}";
        CONFIRM_BROKER_TIME =
            "set that clock; if it is right, run `aether queue confirm-time` on {node}";
        STORE_TIME_AHEAD = "check the clocks; if they are right, request ids use up quota until \
            that time: wait, or stop the writers and run `$ backup FILE` and \
            `$ restore FILE --replace`";
        BROKER_TIME_AHEAD = "check the clocks; if they are right, leases, delays and schedules go \
            on, but tasks for a fixed date run early: give them a delay instead, or move to a new \
            broker";
    }
}

rows! {
    /// The rows for stores and brokers alone.
    FOR_ONE_RAFT_GROUP {
        VOTER_DOWN = "start {node}; if it is permanently lost, run \
            `$ join TICKET --replace {node}` on a new node";
        NEAR_QUOTA = "delete some data, or run `$ quota SIZE`";
    }
}

rows! {
    /// The rows for sharded maps alone.
    FOR_SHARDS {
        NODE_DOWN = "start {node}; if it is permanently lost, run `$ drain {node}`";
        SHARDS_MOVING = "wait until shards have stopped moving before you stop a node";
        SHARDS_RECOVERING = "if this persists, run `$ join TICKET` on {node}, which has a replica";
    }
}
