//! What a group does while a member is down, stuck or out of space, and after it is back.

use std::{io::Write as _, sync::mpsc, time::Duration};

use aether_consensus::{
    Activity, Group, Options, SubmitError, Validator, Validators, proto::pace::Pacing,
};
use aether_mesh::blobs::PinScope;
use tokio::{sync::oneshot, task::JoinSet};

use crate::{
    groups::{Mesh, soon},
    snapshots::{TextStore, all, fill, open, pass_checkpoints, until},
};

/// Opens the group on its first `count` validators, with a fixed timeout, and waits until each
/// knows that all vote.
async fn validators(mesh: &Mesh, count: usize, timeout: Duration) -> Vec<Group<TextStore>> {
    let (genesis, mut groups) = (mesh.genesis(4), Vec::new());
    let pacing = Pacing { least: timeout, most: timeout };
    for index in 0..count {
        let options = Options { pacing, ..Options::default() };
        groups.push(Group::open(mesh.node(index), &genesis, TextStore, options).await.unwrap());
    }
    // A member skips a leader whose last report says that it doesn't vote yet. If the others vote
    // for that leader's block, the view ends only by its timeout.
    for group in &groups {
        until_reports(group, |activities| activities == vec![Activity::Voting; count]).await;
    }
    groups
}

async fn catch_up(member: &Group<TextStore>, with: &Group<TextStore>) {
    let tip = with.status().await.unwrap().height;
    until(member, "catching up", |status| status.height >= tip).await;
    assert_eq!(member.query(all).await.unwrap(), with.query(all).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_waits_for_a_leader_that_is_down() {
    let mesh = Mesh::new("leaderless", 4).await;
    let groups = validators(&mesh, 3, Duration::from_secs(3600)).await;
    fill(&groups[0], 0..12).await;
    assert_eq!(groups[2].query(all).await.unwrap().len(), 12);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_hangs_is_waited_for_once_and_leads_again_later() {
    let mesh = Mesh::new("hung", 4).await;
    let groups = validators(&mesh, 4, Duration::from_secs(3)).await;
    let (place, command) = (groups[3].status().await.unwrap().place, (0, String::new()));
    let release = block(&groups[3]).await;
    // If the group waited for a timeout in each view that the stuck member leads, this would exceed
    // the test's time limit.
    soon("the commands", async {
        for _ in 0..90 {
            groups[0].submit(&command).await.unwrap();
        }
    })
    .await;
    drop(release);
    let mut blocks = groups[0].subscribe(groups[0].status().await.unwrap().height);
    soon("its block", async {
        loop {
            groups[0].submit(&command).await.unwrap();
            if Some(blocks.next().await.unwrap().header().proposer) == place {
                break;
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_keeps_its_blocks_over_an_outage_and_others_take_a_snapshot() {
    let mesh = Mesh::new("archive", 3).await;
    let genesis = mesh.genesis(1);
    let validator = open(&mesh, 0, &genesis).await;
    let archive = open(&mesh, 1, &genesis).await;
    fill(&archive, 0..2).await;
    archive.shutdown().await;
    pass_checkpoints(&validator).await;
    let archive = open(&mesh, 1, &genesis).await;
    catch_up(&archive, &validator).await;
    assert_eq!(archive.status().await.unwrap().begins_after, 0);
    assert!(archive.prove(1, 0).await.unwrap().is_some());
    let late = open(&mesh, 2, &genesis).await;
    catch_up(&late, &validator).await;
    assert!(late.status().await.unwrap().begins_after > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_finds_its_blocks_at_a_peer_that_signs_none() {
    let mesh = Mesh::new("search", 3).await;
    let mut genesis = mesh.genesis(2);
    let key = |index| mesh.node(index).secret_key().public();
    let stakes = [(key(0), 9), (key(1), 1)].map(|(key, stake)| Validator { key, stake });
    genesis.validators = Validators::new(stakes).unwrap();
    let options = Options { archives: false, ..Options::default() };
    let signer = Group::open(mesh.node(0), &genesis, TextStore, options).await.unwrap();
    let (other, archive) = (open(&mesh, 1, &genesis).await, open(&mesh, 2, &genesis).await);
    fill(&other, 0..1).await;
    fill(&archive, 0..1).await;
    archive.shutdown().await;
    pass_checkpoints(&other).await;
    until(&signer, "pruning", |status| status.begins_after > 2).await;
    let archive = open(&mesh, 2, &genesis).await;
    catch_up(&archive, &signer).await;
    assert_eq!(archive.status().await.unwrap().begins_after, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_snapshot_has_applied_leaves_the_pool() {
    let mesh = Mesh::new("overtaken", 3).await;
    let genesis = mesh.genesis(2);
    let options = Options { archives: false, ..Options::default() };
    let open_validator = |index| Group::open(mesh.node(index), &genesis, TextStore, options);
    let first_run = [open_validator(0).await.unwrap(), open_validator(1).await.unwrap()];
    let hour = Options { expiry: Duration::from_secs(3600), ..Options::default() };
    let follower = Group::open(mesh.node(2), &genesis, TextStore, hour).await.unwrap();
    fill(&follower, 0..1).await;
    for validator in first_run {
        validator.shutdown().await;
    }

    // The follower sends the command to a validator that can't propose alone, and is then blocked
    // until long after the command's block is pruned. A silent follower gets no proposal.
    // A new link would bring it the open proposal, so the other validator refuses links to it.
    mesh.node(1).block(mesh.node(2).id()).await.unwrap();
    let validator = open_validator(0).await.unwrap();
    let sent = follower.send(&(99, "sent".to_owned())).await.unwrap();
    until(&validator, "sending", |status| status.waiting == 1).await;
    until_reports(&validator, |activities| activities.len() == 2).await;
    let release_follower = block(&follower).await;
    until_reports(&validator, |activities| activities.len() == 1).await;
    let other = open_validator(1).await.unwrap();
    let has_it = || validator.query(|_, view| view.get(&99_u64.to_be_bytes()).is_some());
    soon("the command", async { while !has_it().await.unwrap() {} }).await;
    let height = validator.status().await.unwrap().height;
    pass_checkpoints(&validator).await;
    for group in [&validator, &other] {
        until(group, "pruning", |status| status.begins_after >= height).await;
    }
    mesh.node(1).unblock(mesh.node(2).id()).await.unwrap();
    mesh.node(1).dial_all(mesh.node(2).addresses().await.unwrap()).await.unwrap();
    drop(release_follower);

    // Even an archive node installs a snapshot if no peer has the blocks that it is missing.
    let lost = soon("an answer", sent.wait()).await;
    assert!(matches!(lost, Err(SubmitError::ReplyLost)), "{lost:?}");
    let status = follower.status().await.unwrap();
    assert!(status.begins_after > 0, "{status:?}");
    // Later items leave with their blocks. The command has no block to come, and lasts an hour.
    until(&follower, "an empty pool", |status| status.waiting == 0).await;
    catch_up(&follower, &validator).await;
}

/// Waits for a condition on the activities in a member's reports, including its own.
async fn until_reports(group: &Group<TextStore>, holds: impl Fn(Vec<Activity>) -> bool) {
    soon("reports", async {
        while !holds(group.reports().await.unwrap().iter().map(|(_, it)| it.activity).collect()) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
}

/// Blocks a member's thread until the returned guard is dropped.
async fn block(group: &Group<TextStore>) -> impl Sized + use<> {
    let ((release, released), (begins, begun)) = (mpsc::sync_channel::<()>(0), oneshot::channel());
    let (group, mut task) = (group.clone(), JoinSet::new());
    task.spawn(async move {
        group.query_local(move |_, _| (begins.send(()), released.recv())).await.map(drop)
    });
    soon("the query", begun).await.unwrap();
    (release, task)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_room_for_a_snapshot_goes_on_once_there_is_some() {
    const QUOTA: usize = 1 << 20;
    let mut mesh = Mesh::new("cramped", 2).await;
    mesh.stop(1).await;
    mesh.start_with(1, |config| config.blobs.store.quota = QUOTA as u64).await;
    let blobs = mesh.node(1).blobs().store().clone();
    let filler = blobs.add_bytes(&vec![7; QUOTA - 100_000]).unwrap().id();
    blobs.pin(filler, "filler", PinScope::Blob).unwrap();
    let genesis = mesh.genesis(1);
    let (validator, cramped) = (open(&mesh, 0, &genesis).await, open(&mesh, 1, &genesis).await);
    fill(&cramped, 0..1).await;
    while validator.status().await.unwrap().checkpoint == 0 {
        fill(&validator, 0..4).await;
    }
    // The member that is out of space knows of a final block that it hasn't applied.
    soon("the stall", async {
        loop {
            let known = cramped.status().await.unwrap().height;
            if cramped.query_local(|_, view| view.height()).await.unwrap() < known {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    pass_checkpoints(&validator).await;
    assert_eq!(cramped.status().await.unwrap().checkpoint, 0);
    assert_eq!(cramped.query_local(all).await.unwrap().len(), 4);

    blobs.unpin(&filler, "filler").unwrap();
    catch_up(&cramped, &validator).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_log_that_was_torn_opens_with_all_its_blocks() {
    let mut mesh = Mesh::new("torn", 1).await;
    let genesis = mesh.genesis(1);
    let group = open(&mesh, 0, &genesis).await;
    while mesh.segments(0, &genesis).is_empty() {
        fill(&group, 0..4).await;
    }
    fill(&group, 0..4).await;
    let height = group.status().await.unwrap().height;
    let log =
        mesh.node(0).store().path().join(format!("logs/group-{:.32}.log", group.id().to_string()));
    group.shutdown().await;
    mesh.stop(0).await;
    // A torn write: the header of a 256-byte record, followed by only 100 bytes.
    let torn = [&[0, 0, 1, 0, 255, 255, 254, 255][..], &[9; 100]].concat();
    std::fs::File::options().append(true).open(log).unwrap().write_all(&torn).unwrap();
    mesh.start(0).await;
    let group = open(&mesh, 0, &genesis).await;
    fill(&group, 0..1).await;
    let mut blocks = group.subscribe(0);
    for expected in 1..=height {
        assert_eq!(soon("a block", blocks.next()).await.unwrap().header().height, expected);
    }
}
