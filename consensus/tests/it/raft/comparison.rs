//! Members that differ from the others, and the ways back.

use raft::{Concern, Halt};

use super::*;

/// Stores its own number, so members with different numbers diverge.
struct Biased(u64);

impl StateMachine for Biased {
    type Command = ();
    type Reply = ();

    fn apply(&self, _: &Context<'_>, (): (), state: &mut State<'_>) {
        state.write(b"bias", &self.0);
    }
}

async fn join(mesh: &Mesh, index: usize, ticket: &raft::Ticket, bias: u64) -> RaftGroup<Biased> {
    let group = RaftGroup::join(mesh.node(index), ticket, Biased(bias), options()).await.unwrap();
    until(&group, "it has joined", Status::has_joined).await;
    group
}

async fn bias(group: &RaftGroup<Biased>) -> Result<Option<u64>, SubmitError> {
    group.query(|_, view| view.read(b"bias")).await
}

/// Forms a group of three, and waits until its founder has halted with a bias of 7.
async fn diverge(mesh: &Mesh) -> (raft::Ticket, [RaftGroup<Biased>; 2]) {
    let odd = RaftGroup::found(mesh.node(0), "biased", 3, Biased(7), options()).await.unwrap();
    let ticket = odd.ticket(mesh.node(0)).await.unwrap();
    let others = [join(mesh, 1, &ticket, 0).await, join(mesh, 2, &ticket, 0).await];
    others[0].submit(&()).await.unwrap();
    let halted = soon("it halts", odd.wait_for(|_| false)).await;
    assert!(matches!(halted, Err(SubmitError::StateDiffers { .. })), "{halted:?}");
    assert_eq!(odd.last_snapshot().unwrap().read(|view| view.read(b"bias")).unwrap(), Some(7_u64));
    (ticket, others)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_differs_stays_halted_until_it_joins_anew() {
    let mut mesh = Mesh::new("raft-differs", 3).await;
    let (ticket, _others) = diverge(&mesh).await;
    let names_it =
        |concern: &Concern| matches!(concern, Concern::Halted(node, _) if *node == key(&mesh, 0));
    let known = async {
        while !raft::known_concerns(mesh.node(1), "biased").await.unwrap().iter().any(names_it) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    soon("another member knows of the halt", known).await;
    stop(&mut mesh, 0).await;
    mesh.start(0).await;
    let odd = RaftGroup::reopen(mesh.node(0), "biased", Biased(0), options()).await.unwrap();
    assert!(matches!(odd.local_snapshot(), Err(SubmitError::StateDiffers { .. })));
    let halt = odd.health().await.unwrap().halt_of(&key(&mesh, 0));
    assert!(matches!(halt, Some(Halt::StateDiffers { .. })), "{halt:?}");

    raft::forget(mesh.node(0), "biased").await.unwrap();
    assert_eq!(bias(&join(&mesh, 0, &ticket, 0).await).await.unwrap(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_is_recovered_from_a_halted_copy_has_that_copys_state() {
    let mesh = Mesh::new("raft-differs-recovery", 3).await;
    drop(diverge(&mesh).await);
    let new = RaftGroup::recover(mesh.node(0), "biased", Biased(0), options()).await.unwrap();
    let ticket = new.ticket(mesh.node(0)).await.unwrap();
    raft::forget(mesh.node(1), "biased").await.unwrap();
    assert_eq!(bias(&join(&mesh, 1, &ticket, 0).await).await.unwrap(), Some(7));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_that_is_restored_to_when_it_was_alone_finds_the_later_copies() {
    let mut mesh = Mesh::new("raft-outgrown", 2).await;
    let founder = form(&mesh, 1, options()).await.remove(0);
    founder.submit(&1).await.unwrap();
    let backup = tempfile::tempdir().unwrap();
    mark_restored(&copy_cut(mesh.node(0).store(), backup.path()), Restored::Member).unwrap();
    let ticket = founder.ticket(mesh.node(0)).await.unwrap();
    let later = RaftGroup::join(mesh.node(1), &ticket, Counter, options()).await.unwrap();
    until(&later, "it has joined", Status::has_joined).await;

    let path = mesh.node(0).store().path().to_owned();
    drop(founder);
    stop(&mut mesh, 0).await;
    until(&later, "it has no leader", |status| status.leader.is_none()).await;
    fs::remove_dir_all(&path).unwrap();
    copy(backup.path(), &path);
    mesh.start(0).await;
    let founder = reopen(&mesh, 0, options()).await;
    let found = async {
        while founder.health().await.unwrap().best_copy(&key(&mesh, 0)) != Some(key(&mesh, 1)) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    soon("the later copy is the best", found).await;
    assert!(founder.ready().await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_that_went_on_from_an_old_copy_serves_nothing_once_it_meets_the_others() {
    let mut mesh = Mesh::new("raft-forked-founder", 3).await;
    let founder = RaftGroup::found(mesh.node(0), "biased", 3, Biased(0), options()).await.unwrap();
    founder.submit(&()).await.unwrap();
    let old = tempfile::tempdir().unwrap();
    drop(copy_cut(mesh.node(0).store(), old.path()));
    let ticket = founder.ticket(mesh.node(0)).await.unwrap();
    let others = [join(&mesh, 1, &ticket, 0).await, join(&mesh, 2, &ticket, 0).await];
    others[0].submit(&()).await.unwrap();
    let path = mesh.node(0).store().path().to_owned();
    drop(founder);
    for other in others {
        other.shutdown().await;
    }
    stop(&mut mesh, 0).await;
    fs::remove_dir_all(&path).unwrap();
    copy(old.path(), &path);
    mesh.start(0).await;

    let open = |index, bias| RaftGroup::reopen(mesh.node(index), "biased", Biased(bias), options());
    let founder = open(0, 7).await.unwrap();
    founder.submit(&()).await.unwrap();
    let before = founder.status().unwrap().me;
    let others = [open(1, 0).await.unwrap(), open(2, 0).await.unwrap()];
    let _ = soon("the loss is found", founder.wait_for(|status| status.me != before)).await;
    let read = bias(&founder).await;
    assert!(matches!(read, Err(SubmitError::LogDiffers { .. } | SubmitError::StateDiffers { .. })));
    assert_eq!(bias(&others[0]).await.unwrap(), Some(0));
}

/// Has a lone voter go on from a snapshot of its disk, while its learner, which has more, is away.
async fn fork_from_a_learner(name: &'static str, copy_knows_learner: bool) {
    let mut mesh = Mesh::new(name, 2).await;
    let voter = RaftGroup::found(mesh.node(0), "counter", 1, Counter, options()).await.unwrap();
    voter.submit(&1).await.unwrap();
    let copies = [(); 2].map(|()| tempfile::tempdir().unwrap());
    drop(copy_cut(mesh.node(0).store(), copies[0].path()));
    let ticket = voter.ticket(mesh.node(0)).await.unwrap();
    let learner = RaftGroup::join(mesh.node(1), &ticket, Counter, options()).await.unwrap();
    until(&learner, "it has joined", Status::has_joined).await;
    drop(copy_cut(mesh.node(0).store(), copies[1].path()));
    learner.submit(&10).await.unwrap();
    let path = mesh.node(0).store().path().to_owned();
    drop((voter, learner));
    stop(&mut mesh, 1).await;
    stop(&mut mesh, 0).await;
    // A snapshot keeps the marker's file, which no copy does.
    let marker = path.join("spaces-marker");
    let kept = path.with_file_name("marker");
    fs::rename(&marker, &kept).unwrap();
    fs::remove_dir_all(&path).unwrap();
    copy(copies[usize::from(copy_knows_learner)].path(), &path);
    fs::remove_dir_all(&marker).unwrap();
    fs::rename(kept, marker).unwrap();

    mesh.start(0).await;
    let voter = reopen(&mesh, 0, options()).await;
    assert_eq!(voter.submit(&100).await.unwrap().reply, 101);
    mesh.start(1).await;
    let learner = reopen(&mesh, 1, options()).await;
    assert!(soon("it halts", voter.wait_for(|_| false)).await.is_err());
    let voter = reopen(&mesh, 0, options()).await;
    assert!(matches!(voter.local_snapshot(), Err(SubmitError::LogDiffers { .. })));
    for member in [&voter, &learner] {
        let health = loop {
            let health = member.health().await.unwrap();
            if health.copies.len() == 2 {
                break health;
            }
        };
        assert!(matches!(health.halt_of(&key(&mesh, 0)), Some(Halt::OldCopy { .. })));
        assert_eq!(health.best_copy(&key(&mesh, 0)), Some(key(&mesh, 1)));
    }
    let new = RaftGroup::recover(mesh.node(1), "counter", Counter, options()).await.unwrap();
    let ticket = new.ticket(mesh.node(1)).await.unwrap();
    assert!(raft::name_conflicts(mesh.node(1), "counter").await.unwrap().is_empty());
    let back = RaftGroup::join(mesh.node(0), &ticket, Counter, options()).await.unwrap();
    assert_eq!(back.query(total).await.unwrap(), 11);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_voter_on_an_old_copy_halts_and_its_learner_has_the_best_copy() {
    let known = Box::pin(fork_from_a_learner("raft-old-copy", true));
    let later = Box::pin(fork_from_a_learner("raft-older-copy", false));
    soon("both recover", futures::future::join(known, later)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_on_a_new_disk_is_not_blamed_for_the_former_disk() {
    let mut mesh = Mesh::new("raft-new-disk", 2).await;
    let path = mesh.node(0).store().path().to_owned();
    drop(form(&mesh, 2, options()).await);
    stop(&mut mesh, 0).await;
    fs::remove_dir_all(&path).unwrap();
    raft::forget(mesh.node(1), "counter").await.unwrap();
    mesh.start(0).await;
    let groups = form(&mesh, 2, options()).await;
    assert_eq!(groups[1].submit(&1).await.unwrap().reply, 1);
}
