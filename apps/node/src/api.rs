//! The local HTTP API of a running node.
//!
//! Everything under `/v1` is described by the OpenAPI document at `/v1/openapi.json`, which is
//! generated from the handlers. Live data is sent as server-sent events. Errors are problem
//! documents (RFC 9457). The node also serves `/health/live`, `/health/ready` (alias `/health`),
//! `/metrics`, and the dashboard at `/`.
//!
//! **Authorization.** By default the API listens on loopback, and the node's own account and root
//! are its admins. A request of any other account must carry the header
//! `Authorization: Bearer TOKEN` (RFC 6750). With `api.auth = "token"`, which is required for
//! non-loopback addresses, every request must. There are two kinds of token with the same format.
//! Each grants a role until it expires or is revoked:
//!
//! - an API token, which `aether api token` signs with the node's key and `aether api revoke`
//!   revokes; it is valid at this node only and grants no access to any mesh;
//! - an invite to the node's closed mesh; it is valid at every node of that mesh.
//!
//! | role | may |
//! |---|---|
//! | none needed | read health and the OpenAPI document |
//! | reader | read: status, peers, network diagnosis, lists, messages, blobs, maps, partitioned maps, documents, attachments, presence, archives of spaces, people, groups, ledgers and chains with their proofs, stores and their backups, sharded maps, the broker with its queues, tasks and streams, jobs and pipelines with their results, the health of replicas, the statistics and last purges of sites, metrics, the overview of the mesh |
//! | writer, validator | publish, call services, add, fetch, pin and unpin blobs, create spaces and partitioned maps, put, delete, keep and release attachments, write to maps, documents, groups, stores and sharded maps, push, lease and manage tasks, queues, schedules and streams, submit signed jobs, cancel jobs and delete their results, create signed pipelines and delete them, submit transactions to ledgers and chains, configure, explain and purge the served sites, set the node's presence in spaces, read tickets except those of stores, sharded maps and the broker |
//! | admin | dial, revoke, renew the node's membership; hand over its data; join, import, checkpoint, compact, close, open and delete spaces, change their members' roles and invite to them; create, link, recover and keep people; join partitioned maps and set their members; found, join and leave groups, ledgers and chains, and vote on their validators; create, join, restore and leave stores, and set their members and quotas; create, join, drain, split, back up, restore and recover sharded maps; create, join, back up, restore, recover and leave the broker, and set its members and quota; forget absent workers; serve, publish and open apps, and set their grants and invites; remove blobs; read and write files on the node's machine, and publish a folder there as a site; change the log's level, and read the log, the audit log and the settings |
//!
//! A token is checked when a request starts. If an unexpired token is revoked, its event streams
//! end within five seconds. A token's expiry doesn't end a stream.
//!
//! **TLS.** With `api.tls` the API uses TLS 1.3 or 1.2, with a configured certificate or one that
//! the node generates once and stores. With `api.client_ca` clients must present a certificate too,
//! except for reading health. Without TLS, an eavesdropper can read the tokens. A
//! [`Client`](crate::Client) run by the same user on the same machine needs no flags: the
//! owner-only file `api.json` in the data folder holds an admin token and the certificate.
//!
//! `/explorer` shows the node's ledgers in a browser. Its pages call the routes above, prompt for a
//! token if one is required, and verify proofs themselves.
//!
//! Requests from web pages of other origins are rejected regardless of their credentials.

#[cfg(feature = "evm")]
pub use aether_node_api::evm::Chain;
#[cfg(feature = "evm")]
pub use aether_node_api::evm::ChainProof;
#[cfg(feature = "evm")]
pub use aether_node_api::evm::ChainQuery;
#[cfg(feature = "evm")]
pub use aether_node_api::evm::NewChain;
pub use aether_node_api::{
    access::{Revoked, Roll, RollMember, Token},
    apps::{App, AppGrant, AppInvite, AppLink, AppRequest, AppResource, AppSource, AppTicket},
    attachments::{Attachment, AttachmentPage},
    blobs::{Blob, BlobAdded, BlobEvent, BlobFile, BlobPin, BlobUploaded, BlobsHeld},
    diagnostics::{AuditEntry, AuditKind, AuditLog, LogLevel},
    documents::{
        AuthoredChange, Document, DocumentAction, DocumentChange, DocumentCopy, DocumentEvent,
        DocumentOrigin, DocumentPatch, DocumentSplice, DocumentTurn, DocumentVersion,
        presence::{PresenceEvent, Present},
    },
    groups::{
        Group, GroupAgreed, GroupChange, GroupEntry, GroupEvent, GroupExpected, GroupLiar,
        GroupMember, GroupMembers, GroupMotion, GroupPage, GroupStatus, GroupSum, GroupSupport,
        GroupSwap, GroupTicket, Groups, NewGroup,
    },
    jobs::{Job, JobLogEntry, JobMessage, JobNode, JobPhase, JobResult, JobTask},
    kv::{
        KvContender, KvLease, KvLock, KvLocks, KvRestore, KvStore, KvStores, NewKvStore,
        maps::{
            NewShardmap, Shardmap, ShardmapKeys, ShardmapNode, ShardmapRecovery, ShardmapShard,
            Shardmaps,
        },
    },
    ledgers::{
        Ledger, LedgerAccount, LedgerAccounts, LedgerBlock, LedgerBlocks, LedgerCall, LedgerChange,
        LedgerContent, LedgerHolder, LedgerKind, LedgerPayment, LedgerPayments, LedgerStanding,
        LedgerStatement, LedgerTransaction, Ledgers, NewLedger, NewStaking,
        lists::{LedgerEscrow, LedgerName, LedgerRules, LedgerToken, LedgerUpgrade},
    },
    metrics::{MetricsHistory, MetricsSeries},
    node::{
        Access, Diagnosis, Dial, Finding, Health, MemberChange, Mesh, Peer, PeerAccess, PeerPath,
        PeerState, Status,
    },
    overview::{
        Gathered, Overview, OverviewAnswer, OverviewEvent, OverviewEventKind, OverviewLink,
        OverviewNode, OverviewPath, OverviewProblem, OverviewSeverity, OverviewState,
    },
    people::{LinkCode, Person, PersonCreated, PersonNode, PersonSpace, SpaceReport},
    pipelines::{Pipeline, PipelineCounts, PipelineDraft, PipelineMessage, PipelinePart},
    pmaps::{Level, NewPmap, Pmap, PmapMember, PmapMembers, PmapPage, PmapStatus, Pmaps},
    problem::Problem,
    queues::{
        Broker, MessageStream, NewBroker, NewSchedule, NewTask, Queue, QueuePause, QueueSettings,
        Schedule, StreamConsumer, Task, TaskContent, TaskCount, TaskDemand, TaskOutcome,
        TaskPushed, TaskReport, TaskState, Worker, WorkerBeat, WorkerOrder, WorkerSignal,
        batches::{TaskBatchOutcome, TaskRefusal},
        streams::{StreamDetails, StreamHeader, StreamLimits, StreamMessage, StreamPurged},
    },
    raft::{KvMember, KvQuota, KvTicket},
    replication::{
        ConcernKind, OnlyCopy, Replica, ReplicaConcern, ReplicaCondition, ReplicaHealth,
        ReplicaState, Replication, ReplicationKind, ReplicationState,
    },
    services::{CalledInstance, CalledService, Instance, Item, NodeReply, Services},
    sites::{
        Site, SiteEdge, SiteExplanation, SiteMaintenance, SitePurge, SiteReceipt, SiteRule,
        SiteServer, SiteSource, SiteUncached, SiteVariant, SiteWarmed,
        dns::SiteDnsRecord,
        edges::{SiteCertificate, SiteDetails, SiteFigures, SiteMember, SiteObstacle, SitePattern},
        publishing::{SitePublish, SitePublishEvent, SitePublished},
        purges::{SitePurged, SitePurges},
        rules::{SiteConditions, SiteRuleChange, SiteRuleVerdict, SiteVisit},
        summary::{SiteAppliedPurge, SiteSummary},
    },
    spaces::{
        ClosedSpace, MapBatch, MapEntry, MapEvent, MapPage, NewSpace, Space, SpaceAccess,
        SpaceBytes, SpaceCompacted, SpaceContents, SpaceEvent, SpaceGrant, SpaceGuest,
        SpaceImported, SpaceInvite, SpaceMember, SpaceMembers, SpaceMode, SpaceParticipant,
        SpacePeer, SpacePeople, SpaceProblem, SpaceRestore, SpaceRestored, SpaceRole,
        SpaceStanding, SpaceStatus, SpaceSync, SpaceTicket, SpaceTip, SpaceTrashItem, SpaceUser,
        Spaces,
    },
    topics::{Published, TopicArrival, TopicArrivals, TopicEvent, TopicHop, TopicStatus, Topics},
};
