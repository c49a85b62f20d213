//! Simulates years of a club's ledger, using only real processes and the command line: machines
//! fail permanently one by one, a backup is restored, and the accounts are reconciled.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

use std::fs;

use aether_node_api::{
    groups::GroupMembers, ledgers::LedgerPayment, replication::ReplicationState,
};
use serde_json::Value;

use super::{done, run};
use crate::support::{Node, copy_folder, data, failure, soon, stderr, until};

const MESH: &str = "years of a club";

/// The club's machines, in the order in which they joined.
struct Club {
    nodes: Vec<Node>,
    peers: Vec<String>,
    seed: String,
}

impl Club {
    async fn add(&mut self, ticket: &str) {
        let node = Node::start(MESH, &["--seed", &self.seed]).await;
        group(&node, &["join", ticket]);
        self.peers.push(node.client.status().await.unwrap().peer.to_string());
        self.nodes.push(node);
    }

    /// Permanently kills a validator, and replaces it with the next machine.
    async fn replace(&mut self, lost: usize) {
        self.nodes[lost].program.signal("KILL");
        self.nodes[lost].program.ended().await;
        let ticket = group(&self.nodes[0], &["ticket", "coins"]);
        self.add(&ticket).await;
        let (lost, new) = (self.peers[lost].clone(), self.peers.last().unwrap().clone());
        for voter in 0..self.nodes.len() - 1 {
            let members = self.members().await;
            let is_voter =
                members.members.iter().any(|it| it.peer.to_string() == self.peers[voter]);
            if is_voter && self.peers[voter] != lost && !members.is_decided {
                let vote = ["elect", "coins", &new, "--replace", &lost, "--deadline", "60s"];
                group(&self.nodes[voter], &vote);
            }
        }
        until("the new validator", || async {
            let members = self.members().await.members;
            let is_there = |peer: &str| members.iter().any(|it| it.peer.to_string() == *peer);
            is_there(&new) && !is_there(&lost)
        })
        .await;
    }

    async fn members(&self) -> GroupMembers {
        self.nodes[0].client.group_members("coins").await.unwrap()
    }
}

fn group(node: &Node, arguments: &[&str]) -> String {
    let done = node.aether(&[&["group"], arguments].concat()).output().unwrap();
    assert!(done.status.success(), "{arguments:?}: {}", stderr(&done));
    String::from_utf8(done.stdout).unwrap().trim().to_owned()
}

/// Sums an account's opening balance and all its changes, as a spreadsheet would.
fn csv_total(node: &Node, who: &str) -> i128 {
    let table = done(node, &["history", "coins", who, "--csv"]);
    let mut rows = csv::Reader::from_reader(table.as_bytes());
    let rows: Vec<csv::StringRecord> = rows.records().map(Result::unwrap).collect();
    let sum = rows.iter().map(|row| row[2].parse::<i128>().unwrap()).sum();
    assert_eq!(rows.last().unwrap()[4].parse(), Ok(sum), "{table}");
    sum
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_club_keeps_its_money_though_machines_are_lost_and_a_backup_is_brought_back() {
    let first = Node::start(MESH, &[]).await;
    let status = first.client.status().await.unwrap();
    let (seed, peers) = (status.addresses[0].to_string(), vec![status.peer.to_string()]);
    let mut club = Club { nodes: vec![first], peers, seed };
    done(&club.nodes[0], &["keys", "new"]);
    done(&club.nodes[0], &["keys", "new", "ada"]);
    let ticket = done(&club.nodes[0], &["init", "coins", "--fund", "main=1000", "--fee", "2"]);
    for _ in 1..4 {
        club.add(&ticket).await;
    }
    soon("the first payment", async {
        while !run(&club.nodes[0], &["send", "coins", "ada", "10"]).status.success() {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    })
    .await;
    let lost = run(&club.nodes[0], &["send", "coins", &escrow_account(), "1"]);
    assert!(failure(&lost, 1).contains("no key exists for it"), "{}", stderr(&lost));

    club.replace(3).await;
    done(&club.nodes[0], &["send", "coins", "ada", "10"]);

    // Restore a validator from a backup that predates its last votes.
    let (at, backup) = (club.nodes.len() - 1, tempfile::tempdir().unwrap());
    club.nodes[at].program.signal("TERM");
    club.nodes[at].program.ended().await;
    copy_folder(&club.nodes[at].data(), &data(backup.path()));
    let home = club.nodes.remove(at).home;
    club.nodes.push(Node::start_in(home, MESH, &["--seed", &club.seed]).await);
    done(&club.nodes[0], &["send", "coins", "ada", "10"]);
    club.nodes[at].program.signal("KILL");
    club.nodes[at].program.ended().await;
    drop(fs::remove_file(data(backup.path()).join("api.json")));
    club.nodes[at] = Node::start_in(backup, MESH, &["--seed", &club.seed]).await;
    done(&club.nodes[0], &["send", "coins", "ada", "10"]);
    // It abstains for a few views. Another loss meanwhile would be two faults among four.
    until("the restored validator to vote", || async {
        let health = club.nodes[at].client.replication().await.unwrap();
        health.first().is_some_and(|ledger| ledger.state == ReplicationState::Healthy)
    })
    .await;
    club.replace(1).await;
    done(&club.nodes[0], &["send", "coins", "ada", "10", "--from", "main"]);

    // Reconcile the accounts.
    assert_eq!((csv_total(&club.nodes[0], "main"), csv_total(&club.nodes[0], "ada")), (940, 50));
    let balance = done(&club.nodes[0], &["balance", "coins"]);
    let history = done(&club.nodes[0], &["history", "coins", "-o", "json"]);
    let newest: Value = serde_json::from_str(history.lines().next().unwrap()).unwrap();
    assert_eq!(newest["balance_text"], *balance);
    let spent = history.lines().map(|line| serde_json::from_str::<LedgerPayment>(line).unwrap());
    assert_eq!(spent.map(|payment| payment.amount).sum::<u64>(), 60, "payments and fees");
    let export = done(&club.nodes[0], &["export", "coins"]);
    let first: Value = serde_json::from_str(export.lines().next().unwrap()).unwrap();
    let opening = first["opening"].as_object().unwrap().values();
    assert_eq!(opening.filter_map(Value::as_u64).sum::<u64>(), 1000);
}

/// Returns the address of the account that holds all escrows.
fn escrow_account() -> String {
    aether_ledger::Address::of_application("escrow").to_string()
}
