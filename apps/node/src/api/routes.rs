//! The route table, grouped by required role.

use aether_mesh::access::Role;
use axum::{extract::DefaultBodyLimit, middleware};
use utoipa_axum::{router::OpenApiRouter, routes};

use super::{
    Api, Auth, MAX_ARGUMENTS, MAX_PUBLISHING, access, auth::Routes, blobs, broker, cdn, documents,
    explorer, form, groups, health, ledgers, limiter, media, memory, node, openapi, pmaps,
    presence, queues, replication, services, shardmaps, spaces, stores, topics,
};
use crate::registry::MAX_ARCHIVE;

/// Returns all routes. Each belongs to one of these groups.
pub(super) fn routes(auth: &Auth) -> Routes {
    Routes::open(for_everybody())
        .and(Routes::with_role(Role::Reader, auth, for_readers().merge(broker_reads())))
        .and(Routes::with_role(Role::Writer, auth, for_writers().merge(broker_writes())))
        .and(Routes::with_role(Role::Admin, auth, for_admins().merge(broker_members())))
}

fn for_everybody() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(health::live))
        .routes(routes!(health::ready))
        .routes(routes!(health::health))
        .routes(routes!(openapi::document))
        .merge(explorer::pages())
}

/// Read-only routes.
fn for_readers() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(node::status))
        .routes(routes!(node::peers))
        .routes(routes!(node::doctor))
        .routes(routes!(node::member_events))
        .routes(routes!(replication::list))
        .routes(routes!(access::roll))
        .routes(routes!(topics::list))
        .routes(routes!(topics::subscribe))
        .routes(routes!(services::list))
        .routes(routes!(blobs::list))
        .routes(routes!(blobs::read))
        .routes(routes!(spaces::list))
        .routes(routes!(spaces::show))
        .routes(routes!(spaces::archive))
        .routes(routes!(spaces::members))
        .routes(routes!(spaces::page))
        .routes(routes!(spaces::value))
        .routes(routes!(spaces::events))
        .routes(routes!(pmaps::list))
        .routes(routes!(pmaps::status))
        .routes(routes!(pmaps::members))
        .routes(routes!(pmaps::page))
        .routes(routes!(pmaps::value))
        .routes(routes!(groups::list))
        .routes(routes!(groups::status))
        .routes(routes!(groups::members))
        .routes(routes!(groups::page))
        .routes(routes!(groups::value))
        .routes(routes!(groups::watch))
        .routes(routes!(groups::prove))
        .routes(routes!(groups::snapshot))
        .routes(routes!(stores::list))
        .routes(routes!(stores::show))
        .routes(routes!(stores::value))
        .routes(routes!(stores::backup))
        .routes(routes!(shardmaps::list))
        .routes(routes!(shardmaps::show))
        .routes(routes!(shardmaps::page))
        .routes(routes!(shardmaps::value))
        .routes(routes!(ledgers::list))
        .routes(routes!(ledgers::show))
        .routes(routes!(ledgers::genesis))
        .routes(routes!(ledgers::blocks))
        .routes(routes!(ledgers::block))
        .routes(routes!(ledgers::watch))
        .routes(routes!(ledgers::account))
        .routes(routes!(ledgers::accounts))
        .routes(routes!(ledgers::payments))
        .routes(routes!(ledgers::statement))
        .routes(routes!(ledgers::prove))
        .routes(routes!(ledgers::watch_account))
        .routes(routes!(ledgers::transaction))
        .routes(routes!(ledgers::signed))
        .routes(routes!(ledgers::prove_transaction))
        .routes(routes!(documents::show))
        .routes(routes!(documents::text))
        .routes(routes!(documents::history))
        .routes(routes!(documents::events))
        .routes(routes!(presence::others))
        .routes(routes!(presence::events))
        .routes(routes!(health::metrics))
}

/// Routes that send to the mesh or store content.
fn for_writers() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .merge(publishing())
        .merge(calls())
        .merge(uploads())
        .routes(routes!(blobs::get))
        .routes(routes!(blobs::pin, blobs::unpin))
        .routes(routes!(spaces::create))
        .routes(routes!(spaces::ticket))
        .routes(routes!(pmaps::create))
        .routes(routes!(pmaps::ticket))
        .routes(routes!(groups::ticket))
        .routes(routes!(cdn::show))
        .routes(routes!(cdn::explain))
        .routes(routes!(cdn::maintenance))
        .routes(routes!(cdn::purge))
        .routes(routes!(cdn::rule))
        .routes(routes!(cdn::source))
        .routes(routes!(cdn::warm))
        .routes(routes!(cdn::edges::details))
        .routes(routes!(cdn::edges::pattern))
        .routes(routes!(cdn::edges::drain))
        .routes(routes!(cdn::edges::invite, cdn::edges::revoke))
        .routes(routes!(documents::copy))
        .routes(routes!(documents::undo))
        .routes(routes!(documents::redo))
        .routes(routes!(presence::say, presence::clear))
        .merge(edits())
}

/// Routes that change the node's peers or memberships, delete data, or access local files.
fn for_admins() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(node::dial))
        .routes(routes!(spaces::join))
        .routes(routes!(spaces::close))
        .routes(routes!(spaces::compact))
        .routes(routes!(spaces::open_again))
        .routes(routes!(spaces::delete))
        .routes(routes!(spaces::grant, spaces::expel))
        .routes(routes!(pmaps::join))
        .routes(routes!(pmaps::serve))
        .routes(routes!(pmaps::retire))
        .routes(routes!(pmaps::expel))
        .routes(routes!(groups::create))
        .routes(routes!(groups::join))
        .routes(routes!(groups::leave))
        .routes(routes!(groups::vote))
        .routes(routes!(stores::create))
        .routes(routes!(stores::restore))
        .routes(routes!(stores::join))
        .routes(routes!(stores::ticket))
        .routes(routes!(stores::remove_member))
        .routes(routes!(stores::lead))
        .routes(routes!(stores::leave))
        .routes(routes!(stores::recover))
        .routes(routes!(stores::set_quota))
        .routes(routes!(shardmaps::create))
        .routes(routes!(shardmaps::join))
        .routes(routes!(shardmaps::ticket))
        .routes(routes!(shardmaps::drain))
        .routes(routes!(shardmaps::split))
        .routes(routes!(shardmaps::forget))
        .routes(routes!(shardmaps::backup))
        .routes(routes!(shardmaps::restore))
        .routes(routes!(shardmaps::recover))
        .routes(routes!(replication::namesakes))
        .merge(founding())
        .merge(imports())
        .routes(routes!(access::revoke))
        .routes(routes!(access::accept))
        .routes(routes!(blobs::remove))
        .routes(routes!(blobs::add_path))
        .routes(routes!(blobs::export))
}

fn broker_reads() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(broker::show))
        .routes(routes!(queues::streams::list))
        .routes(routes!(queues::streams::show))
        .routes(routes!(queues::streams::messages))
        .routes(routes!(queues::list))
        .routes(routes!(queues::show))
        .routes(routes!(queues::tasks))
        .routes(routes!(queues::task))
        .routes(routes!(queues::workers))
        .routes(routes!(queues::schedules))
}

fn broker_writes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(queues::push))
        .routes(routes!(queues::lease))
        .routes(routes!(queues::report))
        .routes(routes!(queues::cancel))
        .routes(routes!(queues::redrive))
        .routes(routes!(queues::discard))
        .routes(routes!(queues::configure))
        .routes(routes!(queues::pause))
        .routes(routes!(queues::purge))
        .routes(routes!(queues::redrive_all))
        .routes(routes!(queues::beat))
        .routes(routes!(queues::signal))
        .routes(routes!(queues::set_schedule, queues::delete_schedule))
        .routes(routes!(queues::streams::set_limits))
        .routes(routes!(queues::streams::purge))
        .routes(routes!(queues::streams::delete))
        .routes(routes!(queues::streams::delete_consumer))
        .layer(DefaultBodyLimit::max(MAX_ARGUMENTS))
        .layer(middleware::from_fn(memory::reserve_request))
}

fn broker_members() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(broker::create, broker::leave))
        .routes(routes!(broker::join))
        .routes(routes!(broker::ticket))
        .routes(routes!(broker::remove_member))
        .routes(routes!(broker::lead))
        .routes(routes!(broker::backup))
        .routes(routes!(broker::restore))
        .routes(routes!(broker::recover))
        .routes(routes!(broker::set_quota))
}

/// Routes whose bodies are call arguments.
fn calls() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(services::call))
        .routes(routes!(services::every))
        .routes(routes!(services::items))
        .layer(DefaultBodyLimit::max(MAX_ARGUMENTS))
        .layer(middleware::from_fn(memory::reserve_request))
}

/// Routes whose bodies are map values or texts.
fn edits() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(spaces::put, spaces::remove))
        .routes(routes!(spaces::write))
        .routes(routes!(pmaps::put, pmaps::remove))
        .routes(routes!(groups::put, groups::remove))
        .routes(routes!(stores::put, stores::remove))
        .routes(routes!(shardmaps::put, shardmaps::remove))
        .routes(routes!(shardmaps::txn))
        .routes(routes!(groups::swap))
        .routes(routes!(groups::add))
        .routes(routes!(documents::splice))
        .merge(files())
        .layer(DefaultBodyLimit::max(MAX_ARGUMENTS))
        .layer(middleware::from_fn(memory::reserve_request))
}

/// Routes whose bodies are files, optionally sent as a form.
fn files() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(ledgers::submit))
        .routes(routes!(documents::replace))
        .layer(middleware::from_fn(form::single_file))
}

/// The publish route, which queues bursts of single-message requests.
fn publishing() -> OpenApiRouter<Api> {
    let limiter = limiter::Limiter::new(MAX_PUBLISHING);
    OpenApiRouter::default()
        .routes(routes!(topics::publish))
        .layer(middleware::map_request(media::json_as_ndjson))
        .layer(middleware::from_fn_with_state(limiter, limiter::limit))
}

/// Routes with unlimited bodies, which are streamed to disk.
fn uploads() -> OpenApiRouter<Api> {
    OpenApiRouter::default().routes(routes!(blobs::add)).layer(DefaultBodyLimit::disable())
}

/// The route whose body lists a new ledger's accounts.
fn founding() -> OpenApiRouter<Api> {
    let router = OpenApiRouter::default().routes(routes!(ledgers::create));
    router.layer(DefaultBodyLimit::max(MAX_ARGUMENTS))
}

/// Admin routes that upload archives.
fn imports() -> OpenApiRouter<Api> {
    let archives = DefaultBodyLimit::max(MAX_ARCHIVE);
    let groups = OpenApiRouter::default().routes(routes!(groups::restore)).layer(archives);
    let spaces = OpenApiRouter::default().routes(routes!(spaces::import));
    let files = spaces.layer(DefaultBodyLimit::disable()).merge(groups);
    files.layer(middleware::from_fn(form::single_file))
}
