//! A malicious writer gives one actor and sequence number to several changes, in several feeds.

use aether_crdt::proto::{
    document::{change::detached, op::write_op},
    entry::Draft,
    replica::Input,
};
use aether_sim::{Outcome, Run, Runner, Sometimes};
use automerge::{AutoCommit, ROOT, transaction::Transactable as _};

use super::{
    device::{Device, SETTING, Setting},
    editor::{NOTE, actor, lane},
    network::{ADMIN, FRIEND, Network, OWNER, PHONE},
};

const SLOT: u8 = 200;

fn write(device: &mut Device, op: Vec<u8>) {
    let mut draft = Draft::new();
    draft.op(*NOTE, op).unwrap();
    assert!(device.handle(Input::Write { token: 0, draft, cites: Vec::new() }));
}

fn history(Run { mut draw, .. }: Run) -> Outcome {
    SETTING.set(Setting::Granted);
    let mut network = Network::new();
    let phone = &mut network.devices[PHONE];
    let feed = phone.replica.own_feed(phone.now);
    // Three chains of two changes. Only the first may take the ordinary form.
    let mut changes = Vec::new();
    for chain in 0..3 {
        let mut page = AutoCommit::new().with_actor(actor(&feed, SLOT).0.into());
        for _ in 0..2 {
            page.put(ROOT, format!("key {}", changes.len()), draw.below(1000) as u64).unwrap();
            changes.push((chain, page.get_last_local_change().unwrap().raw_bytes().to_vec()));
        }
    }
    let readers = [OWNER, ADMIN, FRIEND];
    for _ in 0..8 {
        let (chain, chunk) = draw.pick(&changes).unwrap();
        let phone = &mut network.devices[PHONE];
        let is_ordinary =
            *chain == 0 && phone.replica.own_feed(phone.now) == feed && draw.chance(0.5);
        write(
            phone,
            if is_ordinary {
                write_op(SLOT, chunk)
            } else {
                detached::write_op(&lane(&feed, SLOT), chunk)
            },
        );
        phone.restart(draw.chance(0.3));
        let reader = *draw.pick(&readers).unwrap();
        network.meet(PHONE, reader);
        network.devices[reader].version();
        if draw.chance(0.5) {
            network.devices[reader].close();
        }
    }
    network.heal(&[OWNER, ADMIN, FRIEND, PHONE]);
    // What the whole log says.
    network.devices[PHONE].version();
    network.devices[PHONE].recount();
    let expected = network.devices[PHONE].version();
    for reader in readers {
        assert_eq!(network.devices[reader].version(), expected, "device {reader}");
    }
    let mut sometimes = Sometimes::default();
    sometimes.add("applied", (expected.len() > 1).into());
    Outcome { trace: network.devices[OWNER].replica.digest(), events: network.messages, sometimes }
}

#[test]
fn all_replicas_choose_the_same_among_rival_changes() {
    Runner::new(env!("CARGO_PKG_NAME"), "all_replicas_choose_the_same_among_rival_changes")
        .seeds(24)
        .sometimes(&["applied"])
        .run(history);
}

#[test]
fn a_detached_change_in_another_authors_lane_is_ignored() {
    SETTING.set(Setting::Granted);
    let mut network = Network::new();
    let phone = &mut network.devices[PHONE];
    let feed = phone.replica.own_feed(phone.now);
    let mut page = AutoCommit::new().with_actor(actor(&feed, SLOT).0.into());
    page.put(ROOT, "key", 1).unwrap();
    let op =
        detached::write_op(&lane(&feed, SLOT), page.get_last_local_change().unwrap().raw_bytes());
    for (writer, counts) in [(FRIEND, false), (PHONE, true)] {
        let device = &mut network.devices[writer];
        let before = device.version();
        write(device, op.clone());
        assert_eq!(device.version() != before, counts);
    }
}
