//! Rules 13 and 14: readmission.

use super::*;

/// Asks the admin with key 2 to readmit peer 5, which presents `shown` at `now`.
fn readmit(
    shown: &Capability,
    now: Wall,
    revocations: &Revocations,
    known: Option<&Member>,
) -> Option<Pass> {
    let issuer = Issuer::root(&genesis(), key(2)).unwrap();
    let renewed = issuer.readmit(&public(5), shown, now, revocations, known)?;
    Some(renewed.verify_for(&public(5), &genesis(), now, revocations).unwrap())
}

fn met(capability: &Capability, first: Wall) -> Member {
    let pass = capability.verify(&genesis(), NOW, &Revocations::default()).unwrap();
    Member { pass, first, last: first }
}

#[test]
fn a_membership_that_ended_is_renewed_for_its_term_within_half_a_year() {
    let (shown, none) = (member(5, Role::Validator), Revocations::default());
    let last = NOW + TERM + RENEWABLE;
    for now in [NOW + TERM + DAY, last] {
        let pass = readmit(&shown, now, &none, None).unwrap();
        let expected = (Role::Validator, now, now + TERM, false);
        assert_eq!((pass.role, pass.issued, pass.expires, pass.provisional), expected);
    }
    assert_eq!(readmit(&shown, last + Duration::from_secs(1), &none, None), None);
}

#[test]
fn the_revoked_stay_out_after_their_membership_has_ended() {
    let now = NOW + TERM + DAY;
    let by_invite = root().admit(public(5), Role::Writer, NOW, TERM, Some(public(100))).unwrap();
    assert!(readmit(&by_invite, now, &revoked(&[9]), None).is_some());
    for seed in [5, 100] {
        assert_eq!(readmit(&by_invite, now, &revoked(&[seed]), None), None, "{seed}");
    }
}

#[test]
fn what_an_invite_signed_is_not_renewed_once_it_has_ended() {
    // Anyone who finds the invite later could backdate their link.
    let joined = invite(Role::Admin).join(public(5), NOW).unwrap().capability;
    assert_eq!(readmit(&joined, NOW + 8 * DAY, &Revocations::default(), None), None);
    let delegate = invite(Role::Admin).join(public(6), NOW).unwrap().capability;
    let delegate = Issuer::delegate(&genesis(), key(6), delegate).unwrap();
    let below = delegate.admit(public(5), Role::Writer, NOW, TERM, None).unwrap();
    assert_eq!(readmit(&below, NOW + 8 * DAY, &Revocations::default(), None), None);
}

#[test]
fn a_forged_or_borrowed_capability_is_not_renewed() {
    let now = NOW + TERM + DAY;
    let mut forged = member(5, Role::Writer).encode();
    let last = forged.len() - 1;
    forged[last] ^= 1;
    for shown in [Capability::decode(&forged).unwrap(), member(6, Role::Writer)] {
        assert_eq!(readmit(&shown, now, &Revocations::default(), None), None);
    }
}

#[test]
fn who_was_here_before_an_admins_key_was_revoked_is_signed_in_by_another() {
    let shown = member(5, Role::Writer);
    let by_other = Issuer::root(&genesis(), key(2)).unwrap();
    let mut revocations = Revocations::default();
    let stolen = Revocation::sign(&by_other, public(1), NOW + 2 * DAY).unwrap();
    assert_eq!(revocations.insert(stolen, NOW + 2 * DAY), InsertOutcome::New);
    let now = NOW + 3 * DAY;
    let known = met(&shown, NOW + DAY);
    assert_eq!(readmit(&shown, now, &revocations, Some(&known)).unwrap().role, Role::Writer);
    assert_eq!(readmit(&shown, now, &revocations, None), None, "a stranger");
    let late = met(&shown, NOW + 2 * DAY);
    assert_eq!(readmit(&shown, now, &revocations, Some(&late)), None, "the thief's friend");
    // A stolen admin key may sign a recent date for a peer whose revocation expired long ago.
    let later = root().admit(public(5), Role::Writer, NOW + 300 * DAY, TERM, None).unwrap();
    assert_eq!(readmit(&later, NOW + 301 * DAY, &revocations, Some(&known)), None);
    // A stolen admin key may grant a member a higher role.
    let wider = member(5, Role::Admin);
    assert_eq!(readmit(&wider, now, &revocations, Some(&known)).unwrap().role, Role::Writer);
    let known = met(&wider, NOW + DAY);
    assert_eq!(readmit(&wider, now, &revocations, Some(&known)).unwrap().role, Role::Validator);
}

#[test]
fn members_are_remembered_and_bounded() {
    let mut members = Members::default();
    let first = met(&member(5, Role::Writer), NOW);
    assert_eq!(members.met(first.pass, NOW), (Some(first), None));
    assert_eq!(members.met(first.pass, NOW + Duration::from_secs(60)), (None, None), "no news");
    let again = Member { last: NOW + DAY, ..first };
    assert_eq!(members.met(first.pass, NOW + DAY), (Some(again), None));
    assert_eq!(Member::decode(&again.encode()), Ok(again));
    for length in 0..again.encode().len() {
        assert!(Member::decode(&again.encode()[..length]).is_err());
    }
    for n in 0..MAX_MEMBERS {
        let mut bytes = [7; 32];
        bytes[..8].copy_from_slice(&n.to_be_bytes());
        let pass = Pass { peer: PublicKey::from_bytes(bytes), ..first.pass };
        let (_, forgotten) = members.met(pass, NOW + 2 * DAY);
        assert_eq!(forgotten.is_some(), n == MAX_MEMBERS - 1);
    }
    assert_eq!((members.iter().count(), members.get(&public(5))), (MAX_MEMBERS, None));
}
