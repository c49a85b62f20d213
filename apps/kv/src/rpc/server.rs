//! Messages that are used only by the etcd-compatible API.

use bytes::Bytes;

use super::{Event, KeyValue, ResponseHeader, messages};

messages! {
    /// A request whose fields are all ignored.
    pub(crate) Empty {}

    /// Any response that has only a header.
    pub(crate) Done {
        header: Option<ResponseHeader> = [message, optional],
    }

    /// A request of `Compact` or `HashKV`.
    pub(crate) RevisionRequest {
        revision: i64 = [int64],
    }

    pub(crate) WatchRequest {
        create_request: Option<WatchCreateRequest> = [message, optional],
        cancel_request: Option<WatchCancelRequest> = [message, optional],
        progress_request: Option<Empty> = [message, optional],
    }

    pub(crate) WatchCreateRequest {
        key: Bytes = [bytes = "bytes"],
        range_end: Bytes = [bytes = "bytes"],
        start_revision: i64 = [int64],
        progress_notify: bool = [bool],
        filters: Vec<i32> = [int32, repeated] in ["NOPUT", "NODELETE"],
        prev_kv: bool = [bool],
        watch_id: i64 = [int64],
        fragment: bool = [bool],
    }

    pub(crate) WatchCancelRequest {
        watch_id: i64 = [int64],
    }

    pub(crate) WatchResponse {
        header: Option<ResponseHeader> = [message, optional],
        watch_id: i64 = [int64],
        created: bool = [bool],
        canceled: bool = [bool],
        compact_revision: i64 = [int64],
        cancel_reason: String = [string],
        fragment: bool = [bool],
        events: Vec<Event> = [message, repeated, tag = "11"],
    }

    pub(crate) LeaseGrantRequest {
        ttl: i64 = [int64],
        id: i64 = [int64],
    }

    /// A request of `LeaseRevoke`, `LeaseKeepAlive` or `LeaseTimeToLive`, or an item of a list.
    pub(crate) LeaseRequest {
        id as "ID": i64 = [int64],
        keys: bool = [bool],
    }

    /// A response of `LeaseGrant`, `LeaseKeepAlive` or `LeaseTimeToLive`.
    pub(crate) LeaseResponse {
        header: Option<ResponseHeader> = [message, optional],
        id as "ID": i64 = [int64],
        ttl as "TTL": i64 = [int64],
        granted_ttl as "grantedTTL": i64 = [int64],
        keys: Vec<Bytes> = [bytes = "bytes", repeated],
    }

    pub(crate) LeaseLeasesResponse {
        header: Option<ResponseHeader> = [message, optional],
        leases: Vec<LeaseRequest> = [message, repeated],
    }

    pub(crate) Member {
        id as "ID": u64 = [uint64],
        name: String = [string],
        peer_urls as "peerURLs": Vec<String> = [string, repeated],
        client_urls as "clientURLs": Vec<String> = [string, repeated],
        is_learner as "isLearner": bool = [bool],
    }

    pub(crate) MemberRemoveRequest {
        id: u64 = [uint64],
    }

    /// A response of `MemberList` or `MemberRemove`.
    pub(crate) MemberListResponse {
        header: Option<ResponseHeader> = [message, optional],
        members: Vec<Member> = [message, repeated],
    }

    pub(crate) MoveLeaderRequest {
        target_id: u64 = [uint64],
    }

    pub(crate) AlarmRequest {
        action: i32 = [int32] in ["GET", "ACTIVATE", "DEACTIVATE"],
    }

    pub(crate) AlarmMember {
        member_id as "memberID": u64 = [uint64],
        alarm: i32 = [int32] in ["NONE", "NOSPACE", "CORRUPT"],
    }

    pub(crate) AlarmResponse {
        header: Option<ResponseHeader> = [message, optional],
        alarms: Vec<AlarmMember> = [message, repeated],
    }

    pub(crate) StatusResponse {
        header: Option<ResponseHeader> = [message, optional],
        version: String = [string],
        db_size as "dbSize": i64 = [int64],
        leader: u64 = [uint64],
        raft_index as "raftIndex": u64 = [uint64],
        raft_term as "raftTerm": u64 = [uint64],
        raft_applied_index as "raftAppliedIndex": u64 = [uint64],
        errors: Vec<String> = [string, repeated],
        db_size_in_use as "dbSizeInUse": i64 = [int64],
        db_size_quota as "dbSizeQuota": i64 = [int64, tag = "12"],
    }

    /// A response of `Hash` or `HashKV`.
    pub(crate) HashResponse {
        header: Option<ResponseHeader> = [message, optional],
        hash: u32 = [uint32],
        compact_revision: i64 = [int64],
        hash_revision: i64 = [int64],
    }

    pub(crate) SnapshotResponse {
        header: Option<ResponseHeader> = [message, optional],
        remaining_bytes: u64 = [uint64],
        blob: Bytes = [bytes = "bytes"],
    }

    /// A request of `Lock`, `Campaign`, `Leader` or `Observe`.
    pub(crate) CampaignRequest {
        name: Bytes = [bytes = "bytes"],
        lease: i64 = [int64],
        value: Bytes = [bytes = "bytes"],
    }

    pub(crate) LockResponse {
        header: Option<ResponseHeader> = [message, optional],
        key: Bytes = [bytes = "bytes"],
    }

    pub(crate) UnlockRequest {
        key: Bytes = [bytes = "bytes"],
    }

    pub(crate) LeaderKey {
        name: Bytes = [bytes = "bytes"],
        key: Bytes = [bytes = "bytes"],
        rev: i64 = [int64],
        lease: i64 = [int64],
    }

    pub(crate) CampaignResponse {
        header: Option<ResponseHeader> = [message, optional],
        leader: Option<LeaderKey> = [message, optional],
    }

    /// A request of `Proclaim` or `Resign`.
    pub(crate) ProclaimRequest {
        leader: Option<LeaderKey> = [message, optional],
        value: Bytes = [bytes = "bytes"],
    }

    /// A request of gRPC's health service.
    pub(crate) HealthRequest {
        service: String = [string],
    }

    pub(crate) HealthResponse {
        status: i32 = [int32] in ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"],
    }

    pub(crate) LeaderResponse {
        header: Option<ResponseHeader> = [message, optional],
        kv: Option<KeyValue> = [message, optional],
    }
}
