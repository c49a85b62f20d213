//! Every row of the table of advice, for every kind of service that it is given to.

use std::collections::BTreeSet;

use aether_core::SecretKey;
use aether_node_api::{kv::STORE, kv::maps::MAP, queues::BROKER, replication::kind::Kind};
use aether_node_chains::groups::health::GROUP;
use aether_node_frame::replication::{
    Subject,
    advice::{self, Advice},
};

use crate::support::{aether, output, stderr};

const PEER: &str = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA";

#[test]
fn each_advice_names_commands_that_exist() {
    let simplex: &[&[Advice]] = &[advice::FOR_ALL, advice::FOR_SIMPLEX];
    let one_group = &[advice::FOR_ALL, advice::FOR_RAFT, advice::FOR_ONE_RAFT_GROUP];
    let kinds: [(&'static Kind, &[&[Advice]]); 6] = [
        (&GROUP, &[advice::FOR_ALL, advice::FOR_SIMPLEX, advice::FOR_GROUPS]),
        (&Kind { command: "aether ledger", ..GROUP }, simplex),
        (&Kind { command: "aether evm", ..GROUP }, simplex),
        (&STORE, one_group),
        (&BROKER, one_group),
        (&MAP, &[advice::FOR_ALL, advice::FOR_RAFT, advice::FOR_SHARDS]),
    ];
    let mut commands = BTreeSet::new();
    for (kind, rows) in kinds {
        let subject = Subject { kind, name: "sales", me: SecretKey::from_bytes([1; 32]).public() };
        for row in rows.concat() {
            let text = subject.advice_on(row, PEER);
            assert!(!text.contains(['$', '{']), "{text}");
            let named = text.split('`').filter_map(|part| part.strip_prefix("aether "));
            commands.extend(named.map(|line| line.replace("NEW", PEER).replace("SIZE", "1GiB")));
        }
    }
    assert!(commands.len() > 40, "{commands:?}");
    let home = tempfile::tempdir().unwrap();
    for line in commands {
        let ended = output(aether(home.path()).args(line.split(' ')).arg("--help"));
        assert!(ended.status.success(), "aether {line}: {}", stderr(&ended));
    }
}
