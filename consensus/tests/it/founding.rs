//! Founding, joining and electing on real nodes.

use std::time::Duration;

use aether_consensus::{
    Charter, Context, Elective, FoundingError, Genesis, Group, Memberships, Options, PendingGroup,
    State, StateMachine, Ticket, TicketTarget, Validator,
    proto::ballots::{BallotError, Motion},
};
use aether_mesh::Node;
use futures::future::join_all;

use crate::groups::{Counter, Mesh, soon, total};

async fn found(
    node: &Node,
    name: &str,
    validators: u16,
) -> Result<PendingGroup<Counter>, FoundingError> {
    Group::found(node, Charter::new(name, validators), Counter, Options::default()).await
}

async fn join(node: &Node, ticket: &Ticket) -> Result<Group<Counter>, FoundingError> {
    soon("joining", Group::join(node, ticket, Counter, Options::default())).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_founds_a_group_and_restarts_reopen_it() {
    let (mut mesh, options) = (Mesh::new("founded", 5).await, Options::default());
    let text = found(mesh.node(0), "sum", 4).await.unwrap().ticket().to_string();
    let ticket: Ticket = text.parse().unwrap();
    // The ticket stays valid if the founder restarts while it waits.
    mesh.stop(0).await;
    mesh.start(0).await;
    let pending = found(mesh.node(0), "sum", 4).await.unwrap();
    assert_eq!(pending.ticket().target, ticket.target);
    let following = soon("following", Group::follow(mesh.node(4), &ticket, Counter, options));
    let joining = join_all((1..4).map(|index| join(mesh.node(index), &ticket)));
    let (follower, joined) = tokio::join!(following, joining);
    let mut groups = vec![soon("the start", pending.started()).await.unwrap()];
    groups.extend(joined.into_iter().chain([follower]).map(Result::unwrap));
    for (index, group) in groups.iter().enumerate() {
        assert_eq!(group.status().await.unwrap().place.is_some(), index < 4);
        soon("a command", group.submit(&2)).await.unwrap();
    }
    for (index, group) in groups.iter_mut().enumerate().take(3) {
        let _handle = Memberships::open(mesh.node(index)).await.unwrap();
        let ending = mesh.node(index).store().ending();
        mesh.stop(index).await;
        assert!(ending.wait(Duration::from_secs(60)), "handles don't keep the store open");
        mesh.start(index).await;
        let node = mesh.node(index);
        let reopened = match index {
            0 => soon("reopening", found(node, "sum", 4).await.unwrap().started()).await,
            1 => join(node, &ticket).await,
            _ => soon("reopening", Group::reopen(node, "sum", Counter, options)).await,
        };
        *group = reopened.unwrap();
        assert_eq!(soon("a query", group.query(total)).await.unwrap(), 10);
    }
}

#[tokio::test]
async fn invalid_charters_and_tickets_are_refused_and_not_stored() {
    let (mesh, other) = (Mesh::new("charters", 1).await, Mesh::new("other-charters", 1).await);
    let node = mesh.node(0);
    assert!(matches!(found(node, "", 1).await, Err(FoundingError::Name { len: 0 })));
    assert!(matches!(found(node, "a", 0).await, Err(FoundingError::Validators { count: 0 })));
    let mut ticket = found(node, "a", 2).await.unwrap().ticket().clone();
    assert!(matches!(found(node, "a", 3).await, Err(FoundingError::Exists)));
    assert!(matches!(join(other.node(0), &ticket).await, Err(FoundingError::Mesh)));
    let TicketTarget::Draft(draft) = &mut ticket.target else { panic!("it has not started") };
    draft.name.clear();
    assert!(matches!(join(node, &ticket).await, Err(FoundingError::Ticket(_))));
    let memberships = Memberships::open(node).await.unwrap();
    let mut charter = Charter::new("b", 1);
    charter.application = vec![0; 1 << 16];
    assert!(matches!(memberships.found(&charter).await, Err(FoundingError::Application)));
    assert!(matches!(memberships.find("b"), Err(FoundingError::Missing)));
    assert_eq!(memberships.list().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_fails_when_the_founder_leaves() {
    let mesh = Mesh::new("aborted", 2).await;
    let pending = found(mesh.node(0), "sum", 3).await.unwrap();
    let leaving = soon("leaving", async {
        let mut list = Memberships::open(mesh.node(0)).await.unwrap();
        while list.find("sum").unwrap().founding.as_ref().unwrap().joined().count() < 2 {
            list.changed().await.unwrap();
        }
        list.leave(&list.find("sum").unwrap(), false).await.unwrap();
    });
    let (joined, ()) = tokio::join!(join(mesh.node(1), pending.ticket()), leaving);
    assert!(matches!(joined, Err(FoundingError::Aborted)));
    assert!(matches!(pending.started().await, Err(FoundingError::Missing)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_machine_is_built_from_the_genesis_or_refuses_it() {
    let mesh = Mesh::new("built", 2).await;
    let options = Options::default();
    let named = |name: &'static str| {
        move |genesis: &Genesis| (genesis.name == name).then_some(Counter).ok_or("another group")
    };
    let founded = Group::found_with(mesh.node(0), Charter::new("sum", 1), named("sum"), options);
    let first = soon("the start", founded.await.unwrap().started()).await.unwrap();
    let ticket = first.ticket(mesh.node(0)).await.unwrap();
    let refused = Group::follow_with(mesh.node(1), &ticket, named("product"), options).await;
    assert!(matches!(refused, Err(FoundingError::Machine(_))));
    let second = Group::reopen_with(mesh.node(1), "sum", named("sum"), options).await.unwrap();
    assert_eq!(soon("a command", second.submit(&2)).await.unwrap().reply, 2);
}

/// A state machine whose only commands are ballots.
struct Council;

impl StateMachine for Council {
    type Command = Vec<u8>;
    type Reply = Result<(), BallotError>;

    fn apply(&self, context: &Context<'_>, ballot: Vec<u8>, state: &mut State<'_>) -> Self::Reply {
        Self::count_ballot(state.group(), context, &ballot, state)
    }
}

impl Elective for Council {
    const ELECTION_ROW: &'static [u8] = b"election";

    fn ballot_command(ballot: Vec<u8>) -> Vec<u8> {
        ballot
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_joiner_is_elected_once_it_consents() {
    let (mesh, options) = (Mesh::new("elected", 2).await, Options::default());
    let pending = Group::found(mesh.node(0), Charter::new("council", 1), Council, options).await;
    let first = pending.unwrap().started().await.unwrap();
    let ticket = first.ticket(mesh.node(0)).await.unwrap();
    let second = Group::join(mesh.node(1), &ticket, Council, options).await.unwrap();
    soon("a link", second.query(|_, _| ())).await.unwrap();
    let comes = Some(Validator { key: mesh.node(1).secret_key().public(), stake: 1 });
    let motion = Motion { leaves: None, comes };
    assert_eq!(soon("a ballot", second.vote(motion)).await.unwrap(), Err(BallotError::Voter));
    assert_eq!(soon("a ballot", first.vote(motion)).await.unwrap(), Ok(()));
    assert_eq!(first.election().await.unwrap().motions(), [motion]);
    let voter = mesh.node(0).secret_key().public();
    assert_eq!(first.election().await.unwrap().motion_of(&voter), Some(motion));
    soon("the election", second.become_validator()).await.unwrap();
    assert_eq!(second.status().await.unwrap().validators.len(), 2);
}
