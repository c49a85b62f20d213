//! Findings on what every node has: a disk, an API, blobs and services.

use std::{collections::BTreeMap, path::Path};

use aether_mesh::{Node, PeerId, services::Announced};
use aether_node_api::{diagnosis::Finding, errors::error_chain};
use aether_node_frame::{
    findings::{critical, info, limited, problem},
    settings,
    terminal::output::quote,
};
use aether_store::{CommitError, Options, Store, files::free_space};
use indicatif::HumanBytes;

/// The room above the store's reserve that the readiness probe asks for.
const MIN_ROOM: u64 = 1 << 20;

/// The free space that jobs leave on a disk. Blobs are evicted at half of it.
const NEARLY_FULL: u64 = 256 << 20;

/// The free space below which the doctor gives advice, but doesn't fail.
const LOW: u64 = 1 << 30;

/// Describes the disk of a running node.
pub(crate) fn disk(store: &Store, data: &Path) -> Option<Finding> {
    if let Err(error) = store.health() {
        let says = format!("this node stores nothing more: {}", error_chain(&error));
        let advice = "free up space or mend the disk, then restart the node; if it doesn't start, \
                      run `aether repair --dry-run`";
        return Some(critical("disk", &says, Some(advice)));
    }
    let is_full = matches!(store.check_room(MIN_ROOM), Err(CommitError::DiskFull { .. }));
    if let Some(keyspace) = store.damaged_keyspace().filter(|_| !is_full) {
        let says = format!("stored rows of {keyspace} are damaged, and reads of them fail");
        let advice = "check the disk, stop the node and run `aether repair`";
        return Some(critical("disk", &says, Some(advice)));
    }
    Some(space(store.free_space().ok()?, is_full, data))
}

/// Describes the disk of a data folder on which no node runs, and which need not exist yet.
pub fn idle_disk(data: &Path) -> Option<Finding> {
    let free = std::path::absolute(data).ok()?.ancestors().find_map(|at| free_space(at).ok())?;
    Some(space(free, free < Options::default().reserve + MIN_ROOM, data))
}

fn space(free: u64, is_full: bool, data: &Path) -> Finding {
    let left = format!("{} free", HumanBytes(free));
    let folder = quote(&data.to_string_lossy());
    let advice = format!(
        "free up space, or enlarge the volume; `df -h {folder}` and `df -i {folder}` show what is \
         left, and `aether blob list` what can be unpinned"
    );
    if is_full {
        let says = format!("the disk is full: {left}, and writes are refused until there is more");
        critical("disk", &says, Some(&advice))
    } else if free < NEARLY_FULL {
        let says = format!("the disk is nearly full: {left}, and jobs fail with less than 256 MiB");
        problem("disk", &says, Some(&advice))
    } else if free < LOW {
        info("disk", &format!("only {left}"), Some(&advice))
    } else {
        info("disk", &left, None)
    }
}

/// Points out an API that other machines reach without TLS. That is no problem by itself, because a
/// proxy or a private network may protect it. Without tokens, such a node doesn't start.
pub(crate) fn api(api: &settings::Api) -> Option<Finding> {
    let says = format!("the API at {} has no TLS: tokens cross the network readable", api.listen);
    let advice = "restart the node with --api-tls, unless a proxy or a private network protects it";
    (!api.listen.ip().is_loopback() && !api.is_tls()).then(|| info("api", &says, Some(advice)))
}

/// Warns when the blobs that can't be evicted approach the quota.
pub(crate) fn blobs(node: &Node) -> Option<Finding> {
    let blobs = node.blobs();
    quota_use(blobs.store().kept(), blobs.store().quota())
}

fn quota_use(kept: u64, quota: u64) -> Option<Finding> {
    let says = format!(
        "pinned blobs take {} of the quota of {}, and a blob larger than the rest is refused",
        HumanBytes(kept),
        HumanBytes(quota)
    );
    let advice = "see `aether blob list` and `aether blob unpin`, or raise blobs.quota";
    let finding = if kept > quota / 16 * 15 { problem } else { info };
    (kept > quota / 4 * 3).then(|| finding("blobs", &says, Some(advice)))
}

/// Reports the services with an unhealthy instance: at each node if no instance is left that
/// serves, and else only at the node that runs the instance.
pub(crate) fn services(me: PeerId, announced: &[Announced]) -> Vec<Finding> {
    let mut by_name = BTreeMap::<&str, Vec<&Announced>>::new();
    for instance in announced {
        by_name.entry(&instance.service).or_default().push(instance);
    }
    let finding = |(name, instances): (&str, Vec<&Announced>)| {
        let mut unhealthy = instances.iter().filter(|instance| instance.health == "unhealthy");
        if instances.iter().any(|instance| instance.health == "serving") {
            unhealthy.find(|instance| instance.peer == me)?;
            let says = format!("{name}: this node's instance is unhealthy; others take its calls");
            return Some(info("service", &says, Some("see this node's log")));
        }
        let advice = format!(
            "see the log of {}; `aether service list` has all instances",
            unhealthy.next()?.peer
        );
        Some(problem("service", &format!("{name}: no instance is healthy"), Some(&advice)))
    };
    limited(by_name.into_iter().filter_map(finding).collect(), "aether service list")
}

#[cfg(test)]
mod tests {
    use aether_store::{Batch, Durability, Faults};

    use super::*;

    #[test]
    fn the_store_tells_of_a_full_disk_and_of_a_failed_write() {
        let data = tempfile::tempdir().unwrap();
        let faults = Faults::new();
        let options = Options { faults: Some(faults.clone()), ..Options::default() };
        let store = Store::open(data.path(), options).unwrap();
        let mut batch = Batch::new();
        batch.put(&store.keyspace("k").unwrap(), b"key", b"value");
        let says = || disk(&store, data.path()).filter(|found| found.critical).unwrap().says;
        faults.fill_disk(0);
        assert!(says().starts_with("the disk is full"), "{}", says());
        faults.free_disk();
        faults.fail_next_sync();
        store.commit(batch, Durability::Synced).wait().unwrap_err();
        assert!(says().contains("a write or sync failed"), "{}", says());
    }

    #[test]
    fn the_store_tells_of_damage_that_a_read_has_met() {
        let faults = Faults::new();
        let options = Options { faults: Some(faults.clone()), ..Options::default() };
        let store = Store::temporary(options).unwrap();
        let keyspace = store.keyspace("k").unwrap();
        let mut batch = Batch::new();
        batch.put(&keyspace, b"key", b"value");
        faults.flip_next_write(0);
        store.commit(batch, Durability::Synced).wait().unwrap();
        assert_eq!(store.damaged_keyspace(), None);
        keyspace.get(b"key").unwrap_err();
        let found = disk(&store, store.path()).unwrap();
        assert!(found.critical && found.advice.unwrap().contains("`aether repair`"));
    }

    #[test]
    fn a_disk_is_a_problem_once_jobs_or_writes_fail() {
        let at = |mebibytes: u64, is_full| space(mebibytes << 20, is_full, Path::new("/my data"));
        assert!(at(0, true).hinders && at(0, true).says.starts_with("the disk is full: 0 B free"));
        assert!(at(197, false).hinders && at(197, false).says.contains("jobs fail"));
        assert!(at(0, true).critical && !at(197, false).critical);
        assert!(at(197, false).advice.unwrap().contains("`df -h '/my data'`"));
        assert!(!at(256, false).hinders && at(256, false).advice.is_some());
        assert_eq!(at(2048, false), info("disk", "2.00 GiB free", None));
        // The reserve grows with the store.
        assert!(at(2048, true).hinders);
    }

    #[test]
    fn an_exposed_api_is_pointed_out_but_is_no_problem() {
        let local = settings::Api::default();
        let open = settings::Api { listen: "192.0.2.1:7070".parse().unwrap(), ..local.clone() };
        assert!(api(&open).is_some_and(|finding| !finding.hinders));
        assert_eq!((api(&local), api(&settings::Api { tls: true, ..open })), (None, None));
    }

    #[test]
    fn pinned_blobs_are_a_problem_near_their_quota() {
        let hinders = |kept| quota_use(kept, 1600).map(|finding| finding.hinders);
        assert_eq!([1200, 1201, 1501].map(hinders), [None, Some(false), Some(true)]);
    }

    #[test]
    fn a_service_is_a_problem_only_if_all_that_is_left_is_unhealthy() {
        let me = PeerId::random();
        let hinders = |states: &[&str]| {
            let instance = |health: &&str| Announced {
                service: "mail".to_owned(),
                peer: me,
                version: String::new(),
                endpoints: Vec::new(),
                health: (*health).to_owned(),
                in_flight: 0,
                capacity: 0,
            };
            let announced: Vec<_> = states.iter().map(instance).collect();
            services(me, &announced).pop().map(|finding| finding.hinders)
        };
        assert_eq!(hinders(&["serving", "draining"]), None);
        assert_eq!(hinders(&["draining"]), None);
        assert_eq!(hinders(&["serving", "unhealthy"]), Some(false));
        assert_eq!(hinders(&["draining", "unhealthy"]), Some(true));
    }
}
