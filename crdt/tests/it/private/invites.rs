//! Invites.

use super::*;

pub(super) async fn refusal(device: &Device, link: &str) -> PeopleError {
    match device.spaces.join(link).await.unwrap_err() {
        OpenError::People(error) => *error.downcast().unwrap(),
        error => panic!("{error}"),
    }
}

#[tokio::test]
async fn an_invite_admits_one_node_once_in_every_mode_with_roles() {
    let [owner, guest, other] = [Device::new().await, Device::new().await, Device::new().await];
    for mode in [Mode::Readable, Mode::Granted, Mode::Private] {
        let space = owner.spaces.create_as("party", mode).await.unwrap();
        let (link, invite) = space.invite(Role::Writer, HOUR).await.unwrap();
        assert_eq!(space.invites(), [invite]);
        guest.spaces.join(&link).await.unwrap();
        let mailed = format!("<{}\r\n> {}>", &link[..40], link[40..].to_uppercase());
        let joined = guest.spaces.join(&mailed).await.unwrap();
        write(&joined, "hello").await;
        read(&space, "hello").await;
        assert_eq!(space.invites(), []);
        assert!(matches!(refusal(&other, &link).await, PeopleError::Refused(_)));
        assert!(matches!(joined.invite(Role::Reader, HOUR).await, Err(PeopleError::Role(_))));
        let (spare, _) = space.invite(Role::Writer, HOUR).await.unwrap();
        space.remove(&guest.id()).await.unwrap();
        assert_eq!(space.invites(), []);
        for link in [link, spare] {
            assert!(matches!(refusal(&guest, &link).await, PeopleError::Refused(_)));
        }
        write(&guest.invited(&space, Role::Writer).await, "again").await;
    }
}

#[tokio::test]
async fn an_invite_outlives_a_restart_but_not_its_expiry_or_revocation() {
    let [owner, guest] = [Device::new().await, Device::new().await];
    let space = owner.create("party").await;
    let (valid, _) = space.invite(Role::Reader, Duration::MAX).await.unwrap();
    let (expired, _) = space.invite(Role::Reader, Duration::ZERO).await.unwrap();
    let (revoked, invite) = space.invite(Role::Reader, HOUR).await.unwrap();
    space.revoke_invite(&invite.id).await.unwrap();
    drop(space);
    let owner = Device::start(owner.stop().await, Some(&guest)).await;
    for link in [expired, revoked] {
        assert!(matches!(refusal(&guest, &link).await, PeopleError::Refused(_)));
    }
    for len in "space-invite-".len()..valid.len() {
        assert!(matches!(refusal(&guest, &valid[..len]).await, PeopleError::TornCode));
    }
    assert!(matches!(refusal(&owner, &valid).await, PeopleError::OwnCode));
    guest.spaces.join(&valid).await.unwrap();
}

#[tokio::test]
async fn another_admins_removal_ends_an_invite_also_after_a_restart() {
    let [owner, admin, guest] = [Device::new().await, Device::new().await, Device::new().await];
    let space = owner.spaces.create_as("party", Mode::Granted).await.unwrap();
    let (spare, _) = space.invite(Role::Writer, HOUR).await.unwrap();
    let at_admin = admin.invited(&space, Role::Admin).await;
    at_admin.grant(&guest.id(), Role::Writer).await.unwrap();
    at_admin.remove(&guest.id()).await.unwrap();
    deliver(&at_admin, 1).await;
    drop(space);
    let other_key = Device::new().await;
    let _owner = Device::start(owner.stop().await, Some(&other_key)).await;
    assert!(matches!(refusal(&other_key, &spare).await, PeopleError::Refused(_)));
}
