use aether_core::{Hash, SecretKey};
use aether_light::{Validator, Validators};

use super::{Condition::*, *};

const WAITED: Duration = Duration::from_secs(20);

/// Returns the status of a member of a group with four equal validators.
fn member(place: Option<u16>, linked: &[u16]) -> Status {
    let validator = |seed| Validator { key: SecretKey::from_bytes([seed; 32]).public(), stake: 1 };
    Status {
        height: 1,
        block: Hash::from_bytes([0; 32]),
        epoch: 0,
        validators: Validators::new([1, 2, 3, 4].map(validator)).unwrap(),
        view: 1,
        leader: 0,
        place,
        is_voting: place.is_some(),
        linked: linked.to_vec(),
        followers: 0,
        waiting: 0,
        root: Hash::from_bytes([0; 32]),
        begins_after: 0,
        checkpoint: 0,
        offenders: Vec::new(),
    }
}

fn validator(linked: &[u16], progress: Progress) -> Health {
    Health::judge(&member(Some(0), linked), progress, Vec::new(), None)
}

#[test]
fn a_validator_needs_links_to_a_quorum() {
    let all = validator(&[1, 2, 3], Progress::default());
    assert_eq!((all.condition, all.spare, all.is_degraded()), (Voting, 1, false));
    let three = validator(&[1, 2], Progress::default());
    assert_eq!((three.condition, three.spare, three.absent.len()), (Voting, 0, 1));
    assert!(three.is_available() && three.is_degraded() && three.has_joined);
    let two = validator(&[1], Progress::default());
    assert_eq!((two.condition, two.is_available()), (NoQuorum, false));
}

#[test]
fn a_validator_that_lost_its_votes_does_not_count() {
    let abstaining = Progress { is_abstaining: true, ..Progress::default() };
    let all = validator(&[1, 2, 3], abstaining);
    assert_eq!((all.condition, all.spare, all.has_joined), (NotVotingYet, 0, false));
    assert!(all.is_available() && all.is_degraded());
    assert_eq!(validator(&[1, 2], abstaining).condition, LostVotes);
}

#[test]
fn links_do_not_make_up_for_progress() {
    let stalled = Progress { stalled_for: Some(WAITED), ..Progress::default() };
    let behind = Progress { behind_for: Some(WAITED), ..stalled };
    let forked = Progress { halt: Some(Halt::Fork), ..behind };
    let cases = [
        (stalled, Stalled(WAITED)),
        (behind, Behind(WAITED)),
        (forked, Halted(Halt::Fork)),
        (Progress { behind_by: Some(9), ..stalled }, CatchingUp(9)),
        (Progress { is_unadmitted: true, ..stalled }, Unadmitted),
        (Progress { is_disputed: true, ..behind }, Disputed),
        (Progress { is_waiting_for_disk: true, ..behind }, WaitingForDisk),
    ];
    for (progress, condition) in cases {
        let health = validator(&[1, 2, 3], progress);
        assert_eq!((health.condition, health.spare, health.is_available()), (condition, 0, false));
    }
}

#[test]
fn a_follower_needs_one_link_and_a_quorum_in_the_roster() {
    let follower = |linked: &[u16], alive| {
        let status = member(None, linked);
        let alive = status.validators.iter().take(alive).map(|validator| peer_id(&validator.key));
        Health::judge(&status, Progress::default(), Vec::new(), Some(&alive.collect())).condition
    };
    assert_eq!(follower(&[0, 1, 2], 0), Following);
    assert_eq!(follower(&[3], 2), FollowingFew);
    assert_eq!(follower(&[0], 2), TooFewUp(2));
    assert_eq!(follower(&[], 4), NoQuorum);
}

#[test]
fn the_largest_stakes_are_taken_to_fail_first() {
    assert_eq!(spare(vec![1; 4], 3), Some(1));
    assert_eq!(spare(vec![1; 3], 3), Some(0));
    assert_eq!(spare(vec![1; 2], 3), None);
    assert_eq!(spare(vec![7, 1, 1, 1], 7), Some(0));
}

#[test]
fn a_linked_validator_counts_only_if_it_votes() {
    let judge = |place, halted| {
        let status = member(place, &[1, 2, 3]);
        let keys = status.validators.iter().skip(1).take(halted).map(|validator| validator.key);
        let concerns = keys.map(|validator| Concern::Halted { validator, halt: Halt::Failure });
        let health = Health::judge(&status, Progress::default(), concerns.collect(), None);
        (health.condition, health.spare, health.may_stop)
    };
    assert_eq!(judge(Some(0), 0), (Voting, 1, true));
    assert_eq!(judge(Some(0), 1), (Voting, 0, false));
    assert_eq!(judge(Some(0), 2), (NoQuorum, 0, false));
    assert_eq!(judge(None, 2), (NoQuorum, 0, true));
}
