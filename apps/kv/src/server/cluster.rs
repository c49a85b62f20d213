//! etcd's `Cluster` and `Maintenance` services.

use aether_consensus::raft::proto::ReplicaId;
use aether_core::{Domain, PublicKey};
use aether_mesh::identity::peer_id;
use futures::{StreamExt as _, TryStreamExt as _, future::Either, stream};
use prost::Message as _;
use tonic::{Code, Status};

use super::{
    exchange::{Caller, Messages},
    routes::VERSION,
    status::etcd,
};
use crate::{
    error::Error,
    machine::{range::live, rows::Rows as _},
    rpc::server::{
        AlarmMember, AlarmRequest, AlarmResponse, Done, Empty, HashResponse, Member,
        MemberListResponse, MemberRemoveRequest, MoveLeaderRequest, RevisionRequest,
        SnapshotResponse, StatusResponse,
    },
    store,
};

const CONTENT: Domain = Domain::new("aether 2026-12 kv content v1");
/// etcd's alarm type `NOSPACE`.
const NO_SPACE: i32 = 1;
/// etcd's alarm action `ACTIVATE`.
const ACTIVATE: i32 = 1;

pub(super) async fn done(caller: Caller, _: Empty) -> Result<Done, Status> {
    Ok(Done { header: caller.header()? })
}

/// Lists the members. Only this member has a client URL, because the others may listen on loopback
/// only. This member is never reported as a learner: clients avoid learners, but here a learner
/// serves every call.
pub(super) async fn member_list(caller: Caller, _: Empty) -> Result<MemberListResponse, Status> {
    let group = caller.store.status()?.group;
    let member = |id: &ReplicaId| Member {
        id: id.incarnation,
        name: peer_id(&id.node).to_string(),
        peer_urls: vec![format!("aether://{}", peer_id(&id.node))],
        client_urls: caller.url.clone().filter(|_| *id == group.me).into_iter().collect(),
        is_learner: *id != group.me && group.membership.learners.contains(id),
    };
    let members = group.membership.members().map(member).collect();
    Ok(MemberListResponse { header: caller.header()?, members })
}

fn node_of(caller: &Caller, member: u64) -> Result<PublicKey, Status> {
    let membership = caller.store.status()?.group.membership;
    let found = membership.members().find(|id| id.incarnation == member).map(|id| id.node);
    found.ok_or_else(|| etcd(Code::NotFound, "member not found"))
}

pub(super) async fn member_remove(
    caller: Caller,
    request: MemberRemoveRequest,
) -> Result<MemberListResponse, Status> {
    caller.store.remove_member(&node_of(&caller, request.id)?).await?;
    // A member that has removed itself can't list the others.
    Ok(member_list(caller, Empty {}).await.unwrap_or_default())
}

pub(super) async fn move_leader(
    caller: Caller,
    request: MoveLeaderRequest,
) -> Result<Done, Status> {
    caller.store.transfer_leadership(&node_of(&caller, request.target_id)?).await?;
    done(caller, Empty {}).await
}

pub(super) async fn status(caller: Caller, _: Empty) -> Result<StatusResponse, Status> {
    let status = caller.store.status()?;
    let group = &status.group;
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let errors = group.leader.is_none().then(|| "etcdserver: no leader".to_owned());
    Ok(StatusResponse {
        header: caller.header_at(status.revision),
        version: VERSION.to_owned(),
        db_size: signed(status.size).max(1),
        leader: group.leader.map_or(0, |id| id.incarnation),
        raft_index: group.applied,
        raft_term: group.term,
        raft_applied_index: group.applied,
        errors: errors.into_iter().collect(),
        db_size_in_use: signed(status.size_in_use),
        db_size_quota: signed(status.quota),
    })
}

/// Whether the alarm `NOSPACE` is raised.
pub(super) const fn is_full(status: &store::Status) -> bool {
    status.size > status.quota / 16 * 15
}

/// Reports the `NOSPACE` alarm if the store is nearly full. The alarm clears automatically.
pub(super) async fn alarm(caller: Caller, request: AlarmRequest) -> Result<AlarmResponse, Status> {
    if request.action == ACTIVATE {
        return Err(etcd(Code::Unimplemented, "activating alarms manually is not supported"));
    }
    let status = caller.store.status()?;
    let full = AlarmMember { member_id: status.group.me.incarnation, alarm: NO_SPACE };
    let alarms = is_full(&status).then_some(full).into_iter().collect();
    Ok(AlarmResponse { header: caller.header_at(status.revision), alarms })
}

/// Hashes the keys and values at a revision, so that members can be compared.
pub(super) async fn hash(caller: Caller, request: RevisionRequest) -> Result<HashResponse, Status> {
    let snapshot = caller.store.0.group.snapshot().await.map_err(Error::from)?;
    let read = caller.store.read_blocking(snapshot, move |snapshot| {
        snapshot.read(|view| {
            let meta = view.meta();
            let mut hasher = CONTENT.hasher();
            meta.check(request.revision)?;
            for (key, version) in live(view, &[0], &[0], request.revision) {
                hasher.update(&view.load(key, &version).encode_length_delimited_to_vec());
            }
            Ok((meta, hasher.finish()))
        })?
    });
    let (meta, hash) = read.await?;
    Ok(HashResponse {
        header: caller.header_at(meta.revision),
        hash: hash.as_bytes().first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes)),
        compact_revision: if meta.compacted > 0 { meta.compacted } else { -1 },
        hash_revision: if request.revision > 0 { request.revision } else { meta.revision },
    })
}

/// Streams a [backup](crate::Store::backup). Without a majority, falls back to the local copy.
pub(super) fn snapshot(caller: Caller, _: Messages<Empty>) -> Messages<SnapshotResponse> {
    let backup = async move {
        let agreed = caller.store.backup().await.map(Either::Left);
        agreed.or_else(|_| caller.store.backup_local().map(Either::Right))
    };
    let chunks = stream::once(backup).try_flatten();
    let responses = stream::unfold(Box::pin(chunks.peekable()), |mut chunks| async move {
        let blob = chunks.next().await?;
        // The size isn't known in advance, and clients stop reading when `remaining_bytes` is 0, so
        // report 1 until the last chunk.
        let remaining_bytes = chunks.as_mut().peek().await.is_some().into();
        let response = |blob| SnapshotResponse { header: None, remaining_bytes, blob };
        Some((blob.map(response).map_err(Status::from), chunks))
    });
    responses.boxed()
}
