//! Groups that have lost their quorum, and members whose copy is wrong.

use std::time::Duration;

use aether_consensus::{
    FoundingError, Group, Objection, Options, PinnedTicket, RecoveryError, Ticket, TicketTarget,
    resync,
};
use aether_light::{LightClient, LightError, Proof};
use aether_mesh::{Node, Preset};

use crate::{
    epochs::{COUNCIL, Council, Motion, elect, note, notes, open, until},
    groups::{Mesh, soon},
};

/// Opens a group on all `nodes`, writes a note, and waits until no further block is due.
async fn start(mesh: &Mesh, validators: usize, nodes: usize) -> Vec<Group<Council>> {
    let mut groups = Vec::new();
    for index in 0..nodes {
        groups.push(open(mesh, index, &mesh.genesis(validators)).await);
    }
    note(&groups[0], 0, 1).await;
    for group in &groups {
        let mut blocks = group.subscribe(0);
        let mut last_note = u64::MAX;
        loop {
            let header = *soon("a block", blocks.next()).await.unwrap().header();
            if header.items > 0 {
                last_note = header.height;
            } else if header.applied.height >= last_note {
                break;
            }
        }
    }
    groups
}

/// Recovers on one node, whatever the objections, and reopens the group there.
async fn recover(
    mesh: &Mesh,
    groups: &mut [Group<Council>],
    at: usize,
    named: &[usize],
) -> PinnedTicket {
    let keys: Vec<_> = named.iter().map(|index| mesh.node(*index).secret_key().public()).collect();
    loop {
        let mut plan = groups[at].plan_recovery(mesh.node(at), &keys).await.unwrap();
        plan.objections.clear();
        let ticket = groups[at].recover(mesh.node(at), &plan).await;
        groups[at] = open(mesh, at, groups[at].genesis()).await;
        if !matches!(ticket, Err(RecoveryError::Changed { .. })) {
            return ticket.unwrap().to_string().parse().unwrap();
        }
    }
}

/// Returns the proof of a new note, after which there is another block.
async fn prove(group: &Group<Council>) -> Proof {
    let noted = soon("a note", group.submit(&Motion::Note(1, String::new()))).await.unwrap();
    note(group, 2, 1).await;
    group.prove(noted.height, noted.index).await.unwrap().unwrap()
}

async fn join(mesh: &Mesh, at: usize, ticket: &PinnedTicket) -> Group<Council> {
    ticket.accept_discarding(mesh.node(at)).await.unwrap();
    open(mesh, at, ticket.genesis().unwrap()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_survivors_of_any_size_keep_state_and_history() {
    // The last node is a follower, and the first `lost` are lost.
    let cases = [(1, 1), (2, 1), (3, 1), (4, 2)].map(|(validators, lost)| async move {
        let mesh = Mesh::new("survivors", validators + 1).await;
        let mut groups = start(&mesh, validators, validators + 1).await;
        let first = groups[0].subscribe(0).next().await.unwrap();
        for group in &groups[..lost] {
            group.clone().shutdown().await;
        }
        let ticket = recover(&mesh, &mut groups, lost, &[]).await;
        for (at, group) in groups.iter_mut().enumerate().skip(lost + 1) {
            group.clone().shutdown().await;
            *group = join(&mesh, at, &ticket).await;
        }
        assert_eq!(note(&groups[validators], 1, 1).await, 1);
        for group in &groups[lost..] {
            assert_eq!(soon("a query", group.query(notes)).await.unwrap(), 2);
            assert_eq!(group.subscribe(0).next().await.unwrap(), first);
        }
    });
    futures::future::join_all(cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_takes_nobody_along_who_does_not_accept_it() {
    let mesh = Mesh::new("takeover", 2).await;
    let mut groups = start(&mesh, 1, 2).await;
    let plan = groups[1].plan_recovery(mesh.node(1), &[]).await.unwrap();
    let refused = groups[1].recover(mesh.node(1), &plan).await;
    assert!(matches!(refused, Err(RecoveryError::Objection(Objection::HasQuorum))), "{refused:?}");
    let ticket = recover(&mesh, &mut groups, 1, &[1]).await;
    assert_eq!(&Ticket::decode(&ticket.to_string()).unwrap(), ticket.ticket());
    assert_eq!(note(&groups[1], 1, 1).await, 1);
    assert_eq!(note(&groups[0], 2, 1).await, 0);
    let old = groups[0].submit(&Motion::Note(3, String::new())).await.unwrap();
    let is_named = || {
        groups[0].recovered_by() == Some(mesh.node(1).id())
            && groups[1].left_behind() == Some(mesh.node(0).id())
    };
    until(&groups[0], "both sides to name each other", |_| is_named()).await;

    let mut client = LightClient::new(groups[0].genesis(), Duration::MAX).unwrap();
    let handover = groups[1].handovers().await.unwrap().remove(0);
    assert!(matches!(client.follow(0, &handover), Err(LightError::Recovered { .. })));
    let mut client = client.with_checkpoint(ticket.checkpoint().clone());
    let proof = groups[0].prove(old.height, old.index).await.unwrap().unwrap();
    assert!(matches!(client.check(0, &proof), Err(LightError::OtherHistory { .. })));
    client.follow(0, &handover).unwrap();

    let given_up = groups[0].pinned_ticket(mesh.node(0)).await.unwrap();
    groups[1].clone().shutdown().await;
    assert!(matches!(given_up.accept(mesh.node(1)).await, Err(RecoveryError::Conflict { .. })));
    groups[1] = open(&mesh, 1, groups[0].genesis()).await;

    groups[0].clone().shutdown().await;
    assert!(matches!(ticket.accept(mesh.node(0)).await, Err(RecoveryError::Conflict { .. })));
    groups[0] = join(&mesh, 0, &ticket).await;
    assert_eq!(soon("a query", groups[0].query(notes)).await.unwrap(), 2);
    elect(&mesh, &groups[0], &[0, 1]).await;
    assert_eq!(note(&groups[0], 4, 1).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_way_to_join_refuses_a_recovery_until_it_is_accepted() {
    let mesh = Mesh::new("unaccepted", 1).await;
    let mut groups = start(&mesh, 1, 1).await;
    let older = groups[0].ticket(mesh.node(0)).await.unwrap();
    let pinned = recover(&mesh, &mut groups, 0, &[]).await;
    for follows in [false, true] {
        let node = Node::builder(Preset::Local).mesh("unaccepted").spawn().await.unwrap();
        let join = async |ticket| match follows {
            true => Group::follow(&node, ticket, COUNCIL, Options::default()).await,
            false => Group::join(&node, ticket, COUNCIL, Options::default()).await,
        };
        for ticket in [pinned.ticket(), &older] {
            // A seed that is slow to answer counts as absent.
            let refusal = async {
                loop {
                    match join(ticket).await {
                        Ok(group) => group.shutdown().await,
                        Err(error) => return error,
                    }
                }
            };
            let error = soon("a refusal", refusal).await;
            assert!(matches!(error, FoundingError::Recovered { by } if by == mesh.node(0).id()));
        }
        pinned.accept(&node).await.unwrap();
        let group = join(pinned.ticket()).await.unwrap();
        assert_eq!(soon("a query", group.query(notes)).await.unwrap(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn late_members_pass_two_recoveries_by_blocks_or_by_a_snapshot() {
    let mesh = Mesh::new("late to recoveries", 3).await;
    let mut groups = start(&mesh, 1, 1).await;
    recover(&mesh, &mut groups, 0, &[]).await;
    assert_eq!(note(&groups[0], 1, 1).await, 1);
    let ticket = recover(&mesh, &mut groups, 0, &[0, 1]).await;
    let second = join(&mesh, 1, &ticket).await;
    for number in 2..80 {
        assert_eq!(note(&second, number, 60_000).await, 2);
    }
    for group in [&groups[0], &second] {
        until(group, "a checkpoint", |status| status.checkpoint > 0).await;
    }
    let late = join(&mesh, 2, &second.pinned_ticket(mesh.node(1)).await.unwrap()).await;
    until(&late, "a snapshot", |status| status.begins_after > 0).await;
    assert_eq!(soon("a query", late.query(notes)).await.unwrap(), 80);
    assert_eq!(late.handovers().await.unwrap(), ticket.checkpoint().recoveries());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_validator_discards_its_copy_and_votes_on_but_never_the_last_copy() {
    let mesh = Mesh::new("resync", 2).await;
    let genesis = mesh.genesis(2);
    for group in start(&mesh, 2, 2).await {
        group.shutdown().await;
    }
    assert!(matches!(resync(mesh.node(1), &genesis).await, Err(RecoveryError::NoOtherCopy)));
    let _first = open(&mesh, 0, &genesis).await;
    resync(mesh.node(1), &genesis).await.unwrap();
    let second = open(&mesh, 1, &genesis).await;
    assert_eq!(note(&second, 1, 1).await, 0);
    assert_eq!(soon("a query", second.query(notes)).await.unwrap(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proof_is_linked_to_an_election_and_to_a_recovery() {
    let mesh = Mesh::new("linked", 2).await;
    let mut groups = start(&mesh, 1, 2).await;
    let before_election = prove(&groups[0]).await;
    elect(&mesh, &groups[0], &[0, 1]).await;
    assert_eq!(note(&groups[0], 3, 1).await, 1);
    let before_recovery = prove(&groups[0]).await;
    let ticket = recover(&mesh, &mut groups, 0, &[0]).await;
    assert_eq!(note(&groups[0], 4, 1).await, 2);

    let mut unpinned = LightClient::new(groups[0].genesis(), Duration::MAX).unwrap();
    let election = groups[0].handovers().await.unwrap().remove(0);
    for (mut proof, handover) in [(before_election, None), (before_recovery, Some(election))] {
        if let Some(handover) = handover {
            unpinned.follow(0, &handover).unwrap();
        }
        let client = unpinned.clone().with_checkpoint(ticket.checkpoint().clone());
        assert!(matches!(client.check(0, &proof), Err(LightError::Unlinked { .. })));
        groups[0].link(&mut proof.finality).await.unwrap();
        assert_eq!(client.check(0, &proof).unwrap(), unpinned.check(0, &proof).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_is_behind_neither_replaces_the_latest_nor_is_recovered_unasked() {
    let mesh = Mesh::new("behind", 2).await;
    let genesis = mesh.genesis(1);
    let groups = start(&mesh, 1, 2).await;
    groups[1].clone().shutdown().await;
    note(&groups[0], 1, 1).await;
    let ticket = groups[0].pinned_ticket(mesh.node(0)).await.unwrap();
    groups[0].clone().shutdown().await;
    let follower = join(&mesh, 1, &ticket).await;
    let kept = resync(mesh.node(0), &genesis).await;
    assert!(matches!(kept, Err(RecoveryError::OthersBehind { .. })), "{kept:?}");
    let plan = follower.plan_recovery(mesh.node(1), &[]).await.unwrap();
    assert_eq!(plan.objections, [Objection::Behind(ticket.checkpoint().height())]);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_recoveries_from_equal_copies_are_two_histories() {
    let mesh = Mesh::new("twice", 3).await;
    let mut groups = start(&mesh, 1, 3).await;
    groups[0].clone().shutdown().await;
    let first = recover(&mesh, &mut groups, 1, &[1]).await;
    let second = recover(&mesh, &mut groups, 2, &[1]).await;
    assert_ne!(first.checkpoint().recoveries(), second.checkpoint().recoveries());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_that_was_made_from_a_genesis_starts_the_group() {
    for (validators, seeds) in [(1, 0), (2, 0), (4, 1)] {
        let mesh = Mesh::new("handmade", validators).await;
        let seeds = mesh.node(0).addresses().await.unwrap().into_iter().take(seeds);
        let ticket = Ticket::new(TicketTarget::Genesis(mesh.genesis(validators)), seeds);
        let mut groups = Vec::new();
        for index in 0..validators {
            let joining = Group::join(mesh.node(index), &ticket, COUNCIL, Options::default());
            groups.push(joining.await.unwrap());
        }
        assert_eq!(note(&groups[0], 0, 1).await, 0);
    }
}
