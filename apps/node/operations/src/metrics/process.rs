//! Readings of the process, its disk and its credentials. They make system calls, so they are taken
//! where blocking is allowed.

use aether_listener::{budget, tls::Certificates};
use aether_mesh::{Node, memory};
use aether_node_frame::feature::MIN_FREE_SPACE;
use aether_store::{CommitError, Store};
use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};

use super::readings::Readings;

/// Reads the metrics that Prometheus' own client libraries export for a process.
pub(super) fn process(system: &mut System, readings: &mut Readings) {
    let Ok(pid) = sysinfo::get_current_pid() else { return };
    let wanted = ProcessRefreshKind::nothing().without_tasks().with_cpu().with_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, wanted);
    // A container may have no `/proc`.
    let Some(process) = system.process(pid) else { return };
    readings.set("process_cpu_seconds_total", process.accumulated_cpu_time() as f64 / 1000.0);
    readings.set("process_resident_memory_bytes", process.memory());
    readings.set("process_virtual_memory_bytes", process.virtual_memory());
    readings.set("process_start_time_seconds", process.start_time());
    if let Some(open) = process.open_files() {
        readings.set("process_open_fds", open);
    }
    if let Some(limit) = budget::file_limit() {
        readings.set("process_max_fds", limit);
    }
}

pub(super) fn memory(node: &Node, readings: &mut Readings) {
    let budget = memory::Budget::global();
    readings.set("aether_memory_limit_bytes", memory::limit());
    readings.set("aether_memory_requests_bytes", budget.used());
    readings.set("aether_memory_max_requests_bytes", budget.capacity());
    readings.set("aether_service_max_room_bytes", node.config().services.max_room);
}

pub(super) fn storage(store: &Store, readings: &mut Readings) {
    if let Ok(free) = store.free_space() {
        readings.set("aether_disk_free_bytes", free);
    }
    let is_full = matches!(store.check_room(MIN_FREE_SPACE), Err(CommitError::DiskFull { .. }));
    readings.set("aether_disk_full", is_full);
    let usage = store.usage();
    readings.set("aether_disk_reserved_bytes", usage.reserved_bytes);
    readings.set("aether_storage_table_bytes", usage.table_bytes);
    readings.set("aether_storage_queue_depth", usage.queued);
    readings.set("aether_storage_queue_capacity", usage.max_queued);
    readings.set("aether_storage_stalled", usage.is_stalled);
    readings.set("aether_storage_failed", store.health().is_err());
    let stats = store.stats();
    readings.set("aether_storage_batches_total", stats.batches);
    readings.set("aether_storage_commits_total", stats.groups);
    readings.set("aether_storage_syncs_total", stats.syncs);
}

pub(super) fn credentials(node: &Node, certificates: &Certificates, readings: &mut Readings) {
    if let Some(access) = node.access() {
        readings.set("aether_membership_valid", access.is_in);
        readings.set("aether_membership_expiry_timestamp_seconds", access.expires.as_secs());
    }
    for (listener, certificate) in certificates.all_shown() {
        let Ok((_, parsed)) = x509_parser::parse_x509_certificate(&certificate) else { continue };
        let expires = parsed.validity().not_after.timestamp() as f64;
        let labels = [("listener", listener)];
        readings.add("aether_certificate_expiry_timestamp_seconds", &labels, expires);
    }
}
