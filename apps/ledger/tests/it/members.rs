//! The life of a member: restarts, votes, backups and recoveries.

use std::{fs, net::SocketAddr, path::Path, pin::pin};

use aether_consensus::Objection;
use aether_ledger::{
    Application, Charter, Ledger, Member, MemberBuilder, MemberError, Restored, Setup, Testbed,
    client::Client, restore_backup, transactions,
};
use aether_mesh::{
    Node, Preset,
    blobs::{BlobStatus, PinScope},
};
use aether_wait::{soon, until};
use futures::{
    FutureExt as _,
    future::{Either, select},
};

use crate::notary::{Call, Notary, config};

type V1 = Notary<1>;

/// Starts a node on `folder`, and dials `others`.
async fn on<const RULES: u32>(folder: &Path, others: &[&Node]) -> MemberBuilder<Notary<RULES>> {
    let node = Node::builder(Preset::Local).mesh("members").data(folder).listen(["/memory/0"]);
    let node = node.spawn().await.unwrap();
    for other in others {
        node.dial_all(other.addresses().await.unwrap()).await.unwrap();
    }
    Member::builder(node, || Notary)
}

/// Founds or reopens a ledger in the folders `0`, `1` and so on. Also returns the founder's ticket.
async fn found(root: &Path, validators: u16) -> (Vec<Member<V1>>, String) {
    let charter = Charter::new("notary", validators);
    let founder = on(&root.join("0"), &[]).await;
    let pending = founder.found(charter, Setup::from(config())).await.unwrap();
    let ticket = pending.ticket().to_string();
    let mut others = Vec::new();
    for number in 1..validators {
        others.push(on(&root.join(number.to_string()), &[]).await.join(&ticket));
    }
    let all = async { tokio::try_join!(pending.started(), futures::future::try_join_all(others)) };
    let (first, others) = soon("the founding", all).await.unwrap();
    ([first].into_iter().chain(others).collect(), ticket)
}

async fn count<A: Application<Call = Call>>(member: &Member<A>) {
    soon("a call", member.wallet(Testbed::key(0)).call(&Call::Count)).await.unwrap();
}

async fn counted(member: &Member<V1>) -> u64 {
    soon("a read", member.read(b"count")).await.unwrap().unwrap()
}

async fn shut_down<A: Application>(members: impl IntoIterator<Item = Member<A>>) {
    futures::future::join_all(members.into_iter().map(Member::shutdown)).await;
}

async fn count_through(gateway: SocketAddr, ticket: &str) {
    let client = Client::new(ticket, [format!("http://{gateway}")]).unwrap();
    soon("a client's call", client.wallet(Testbed::key(1)).call(&Call::Count)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_calls_that_found_and_join_a_ledger_also_reopen_it() {
    let root = tempfile::tempdir().unwrap();
    let (mut members, _) = found(root.path(), 2).await;
    let id = members[0].group().id();
    let gateway = members[1].serve("127.0.0.1:0").await.unwrap();
    let error = members[0].serve(gateway).await.unwrap_err();
    assert!(error.to_string().starts_with(&format!("failed to listen on {gateway}")), "{error}");
    count_through(gateway, &members[0].ticket().await.unwrap().to_string()).await;
    shut_down(members).await;

    let (members, _) = found(root.path(), 2).await;
    assert_eq!(members[1].group().id(), id);
    assert_eq!(counted(&members[1]).await, 1);
    assert_eq!(members[0].account(Testbed::address(1)).await.unwrap().nonce, 1);
    shut_down(members).await;
}

#[tokio::test]
#[should_panic(expected = "/health/ready")]
async fn a_route_that_the_gateway_has_panics_in_the_caller() {
    let root = tempfile::tempdir().unwrap();
    let mut member = found(root.path(), 1).await.0.remove(0);
    let routes = || axum::Router::new().route("/health/ready", axum::routing::get(async || ""));
    let _ = member.serve_with("127.0.0.1:0", move |gateway, _| gateway.routes(routes())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vote_is_repeated_after_another_validator_has_forgotten_it() {
    let root = tempfile::tempdir().unwrap();
    let (members, ticket) = found(root.path(), 2).await;
    shut_down(members).await;
    let first = on::<2>(&root.path().join("0"), &[]).await.reopen("notary").await.unwrap();
    let folder = root.path().join("1");
    let reopen = async || on::<2>(&folder, &[first.node()]).await.join(&ticket).await.unwrap();
    let vote_once = async |member: &Member<Notary<2>>| {
        Ledger::vote_for_rules(member.group(), member.node().secret_key(), 2).await.unwrap()
    };

    let second = reopen().await;
    let mut voting = Box::pin(first.vote_for_rules());
    let two_votes = soon("a repeated vote", async {
        let mut blocks = second.group().subscribe(0);
        let mut votes = 0;
        while votes < 2 {
            votes += transactions(&blocks.next().await.unwrap()).count();
        }
    });
    let is_open = matches!(select(&mut voting, pin!(two_votes)).await, Either::Right(_));
    assert!(is_open, "one of two validators is no quorum");
    soon("a later block", second.group().query(|_, _| ())).await.unwrap();
    second.shutdown().await;
    let second = reopen().await;
    soon("a later block", second.group().query(|_, _| ())).await.unwrap();
    assert!(!vote_once(&second).await, "it has forgotten the first vote");
    soon("version 2", voting).await.unwrap();
    second.wallet(Testbed::key(0)).call(&Call::Reset).await.unwrap();

    let follower = on::<3>(&root.path().join("2"), &[]).await;
    let follower = follower.follow(&first.ticket().await.unwrap().to_string()).await.unwrap();
    let error = soon("a refusal", follower.vote_for_rules()).await.unwrap_err();
    assert!(error.to_string().contains("no validator"), "{error}");
    tokio::join!(shut_down([first, second]), follower.shutdown());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_only_validator_goes_on_from_its_backup_if_it_is_the_whole_mesh() {
    let root = tempfile::tempdir().unwrap();
    let member = found(root.path(), 1).await.0.remove(0);
    let (key, file) = (member.key(), root.path().join("backup"));
    let blob = member.node().blobs().add_bytes(vec![7; 3 << 19]).await.unwrap().id();
    member.node().blobs().pin(blob, "kept", PinScope::Blob).await.unwrap();
    count(&member).await;
    member.back_up(&file).await.unwrap();
    count(&member).await;
    member.shutdown().await;

    let alone = root.path().join("alone");
    restore_backup(&file, alone.join("0"), Restored::Member).await.unwrap();
    let member = found(&alone, 1).await.0.remove(0);
    assert!(member.group().progress().await.unwrap().is_unadmitted);
    member.shutdown().await;

    let other = root.path().join("other");
    restore_backup(&file, other.join("0"), Restored::WholeMesh).await.unwrap();
    let member = found(&other, 1).await.0.remove(0);
    assert_eq!((member.key(), counted(&member).await), (key, 1));
    let blobs = member.node().blobs().store().clone();
    assert!(matches!(blobs.status(&blob), BlobStatus::Complete { .. }));
    assert_eq!(blobs.pins().len(), 2);
    count(&member).await;
    member.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_validator_catches_up_and_votes_again() {
    let root = tempfile::tempdir().unwrap();
    let (mut members, ticket) = found(root.path(), 4).await;
    let (file, folder) = (root.path().join("backup"), root.path().join("new"));
    count(&members[3]).await;
    members[3].back_up(&file).await.unwrap();
    members.remove(3).shutdown().await;
    count(&members[0]).await;

    restore_backup(&file, &folder, Restored::Member).await.unwrap();
    let restored = on::<1>(&folder, &[]).await;
    let restored = restored.join(&ticket).await.unwrap();
    assert_eq!(counted(&restored).await, 2);
    until("its vote", async || {
        count(&members[0]).await;
        restored.health().await.unwrap().has_joined
    })
    .await;
    members.remove(0).shutdown().await;
    count(&restored).await;
    shut_down(members.into_iter().chain([restored])).await;
}

#[tokio::test]
async fn a_damaged_backup_or_a_used_folder_is_refused_and_nothing_is_left() {
    let root = tempfile::tempdir().unwrap();
    let member = found(root.path(), 1).await.0.remove(0);
    let file = root.path().join("backup");
    member.back_up(&file).await.unwrap();
    member.shutdown().await;
    let refusal = async |folder| {
        let restoring = restore_backup(&file, root.path().join(folder), Restored::Member);
        restoring.await.unwrap_err().to_string()
    };
    assert!(refusal("0").await.contains("not empty"));
    let whole = fs::read(&file).unwrap();
    for at in (0..whole.len()).step_by(whole.len() / 50) {
        let mut altered = whole.clone();
        altered[at] ^= 1;
        for bytes in [&altered, &whole[..at], &[&whole[..], b"x"].concat()] {
            fs::write(&file, bytes).unwrap();
            assert!(refusal("new").await.contains("failed to restore"));
        }
    }
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn survivors_recover_in_place_and_a_new_member_joins() {
    let root = tempfile::tempdir().unwrap();
    let (mut members, first_ticket) = found(root.path(), 3).await;
    let gateway = members[1].serve("127.0.0.1:0").await.unwrap();
    count(&members[0]).await;
    let old_ticket = members[1].ticket().await.unwrap().to_string();
    let plan = members[1].plan_recovery(&[]).await.unwrap();
    let error = members[1].recover(&plan).await.unwrap_err();
    assert!(error.to_string().contains("still votes"), "{error}");
    let error = members[1].accept(&first_ticket).await.unwrap_err();
    assert!(matches!(error, MemberError::OtherLedger { .. }), "{error}");

    members.remove(2).shutdown().await;
    let recovery = async {
        loop {
            // The copies may still differ by a block, and the lost validator may still seem linked.
            let mut plan = members[1].plan_recovery(&[]).await.unwrap();
            plan.objections.retain(|objection| !matches!(objection, Objection::Ahead(_)));
            if let Ok(ticket) = members[1].recover(&plan).await {
                return ticket.to_string();
            }
        }
    };
    let ticket = soon("a recovery", recovery.boxed()).await;
    members[0].accept_discarding(&ticket).await.unwrap();
    members[0].accept(&ticket).boxed().await.unwrap();
    count_through(gateway, &ticket).await;

    let folder = root.path().join("new");
    let outdated = async {
        loop {
            // A seed that is slow to answer counts as absent.
            match on::<1>(&folder, &[]).await.join(&old_ticket).await {
                Ok(member) => member.shutdown().await,
                Err(error) => return error,
            }
        }
    };
    let error = soon("a refusal", outdated).await;
    assert!(matches!(error, MemberError::OutdatedTicket { .. }), "{error}");
    let new = on(&folder, &[]).await.join(&ticket).await.unwrap();
    assert_eq!(counted(&new).await, 2);

    // The founder's own call still reopens the ledger.
    members.remove(0).shutdown().await;
    let founder = on::<1>(&root.path().join("0"), &[members[0].node()]).await;
    let pending = founder.found(Charter::new("notary", 3), Setup::from(config())).await.unwrap();
    members.extend([pending.started().await.unwrap(), new]);
    count(&members[1]).await;
    shut_down(members).await;
}
