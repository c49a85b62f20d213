//! The standing invite that a new space's tickets carry.

use aether_crdt::{ChangeAccessError, Ticket};

use super::{invites::refusal, *};
use crate::expelling::send;

async fn ticket_of(space: &Space) -> String {
    space.ticket().await.unwrap().to_string()
}

async fn assert_ended(device: &Device, ticket: &str) {
    let message = refusal(device, ticket).await.to_string();
    assert!(message.contains("aether space invite"), "{message}");
    assert!(device.spaces.list().await.unwrap().is_empty());
}

#[tokio::test]
async fn the_creators_ticket_admits_writers_until_a_removal() {
    let [owner, ben, cleo] = [Device::new().await, Device::new().await, Device::new().await];
    let ticket = ticket_of(&owner.spaces.create("team").await.unwrap()).await;
    write(&ben.spaces.join(&ticket).await.unwrap(), "ben").await;
    let owner = Device::start(owner.stop().await, Some(&cleo)).await;
    let space = owner.space("team").await;
    let at_cleo = cleo.spaces.join(&ticket).await.unwrap();
    write(&at_cleo, "cleo").await;
    read(&space, "cleo").await;
    assert!(at_cleo.ticket().await.unwrap().needs_grant());

    space.remove(&ben.id()).await.unwrap();
    assert!(space.ticket().await.unwrap().needs_grant() && space.invites().is_empty());
    assert_ended(&Device::start(TempDir::new().unwrap(), Some(&owner)).await, &ticket).await;
    cleo.spaces.delete(space.id()).await.unwrap();
    write(&cleo.spaces.join(&ticket).await.unwrap(), "a member returns").await;
}

#[tokio::test]
async fn another_admins_removal_or_a_revocation_ends_the_tickets_invite() {
    let [owner, admin, other] = [Device::new().await, Device::new().await, Device::new().await];
    let [team, club] = ["team", "club"].map(|name| owner.spaces.create(name));
    let [team, club] = [team.await.unwrap(), club.await.unwrap()];
    let tickets = [ticket_of(&team).await, ticket_of(&club).await];
    let at_admin = admin.invited(&team, Role::Admin).await;
    at_admin.grant(&other.id(), Role::Writer).await.unwrap();
    at_admin.remove(&other.id()).await.unwrap();
    deliver(&at_admin, 1).await;
    club.revoke_invite(&club.invites()[0].id).await.unwrap();
    let ids = [team.id(), club.id()];
    drop((team, club));
    let stranger = Device::new().await;
    let owner = Device::start(owner.stop().await, Some(&stranger)).await;
    for (id, ticket) in ids.into_iter().zip(tickets) {
        assert_ended(&stranger, &ticket).await;
        owner.spaces.delete(id).await.unwrap();
        assert!(owner.spaces.has_shut_out(id).await.unwrap());
    }
}

#[tokio::test]
async fn a_ticket_for_readers_gives_only_that_role() {
    let [owner, reader] = [Device::new().await, Device::new().await];
    let space = owner.spaces.create("album").await.unwrap();
    write(&space, "photo").await;
    let ticket = space.ticket().await.unwrap().for_readers().to_string();
    assert_eq!(Ticket::decode(&ticket).unwrap().role(), Some(Role::Reader));
    let joined = reader.spaces.join(&ticket).await.unwrap();
    read(&joined, "photo").await;
    assert_eq!(space.role_of(&reader.id()).await, Some(Role::Reader));
    write(&reader.join(&space).await, "with the ticket for writers").await;
}

#[tokio::test]
async fn only_a_newcomer_needs_the_creator() {
    let [owner, member, late] = [Device::new().await, Device::new().await, Device::new().await];
    let ticket = ticket_of(&owner.spaces.create("team").await.unwrap()).await;
    member.spaces.join(&ticket).await.unwrap();
    owner.stop().await;
    write(&member.spaces.join(&ticket).await.unwrap(), "alone").await;
    assert!(matches!(refusal(&late, &ticket).await, PeopleError::CreatorAway(_)));
    assert!(late.spaces.list().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_chosen_mode_gets_no_invite_and_an_open_space_has_no_readers_or_removals() {
    let [owner, other] = [Device::new().await, Device::new().await];
    let granted = owner.spaces.create_as("staff", Mode::Granted).await.unwrap();
    assert!(granted.ticket().await.unwrap().needs_grant());
    let open = owner.spaces.create_as("wall", Mode::Open).await.unwrap();
    assert!(matches!(open.invite(Role::Reader, HOUR).await, Err(PeopleError::OpenSpace)));
    assert_eq!(open.remove(&other.id()).await, Err(ChangeAccessError::OpenSpace));
}

#[tokio::test]
async fn an_archive_goes_on_as_a_copy_on_a_node_without_a_role() {
    let [owner, heir] = [Device::new().await, Device::new().await];
    let space = owner.spaces.create("notes").await.unwrap();
    write(&space, "saved").await;
    let imported = send(&space, &heir.spaces).await;
    let copy = heir.spaces.copy(&imported, "mine", Mode::Granted).await.unwrap();
    assert!(has(&copy, "saved"));
}
