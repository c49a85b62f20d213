use aether_light::Validator;

use super::*;

const NOON: u64 = 1_800_000_000_000;
const HOUR: Time = Time::from_millis(3_600_000);

fn key(member: u8) -> PublicKey {
    PublicKey::from_bytes([member; 32])
}

fn hash(byte: u8) -> Hash {
    Hash::from_bytes([byte; 32])
}

fn validators(members: impl IntoIterator<Item = u8>) -> Validators {
    let validator = |member| Validator { key: key(member), stake: 1 };
    Validators::unchecked(members.into_iter().map(validator).collect()).unwrap()
}

fn sound(height: u64) -> Report {
    let plain = Report::new(0, height, hash(1), hash(2));
    Report { clock: NOON, has_memory: true, activity: Activity::Voting, ..plain }
}

/// Lets member 0, which is at `height`, hear the members from 1 up.
fn hear(comparison: &mut Comparison, now: Time, height: u64, reports: &[Report]) {
    for (member, report) in (1..).zip(reports) {
        comparison.on_report(now, key(member), *report);
    }
    comparison.compare(now, height, |_| Some((hash(1), hash(2))));
}

/// Returns the comparison of the first of `count` validators, at height 10.
fn among(count: u8, reports: &[Report]) -> Comparison {
    let mut comparison = Comparison::new(key(0), validators(0..count));
    hear(&mut comparison, HOUR, 10, reports);
    comparison
}

fn is_admitted(origin: Origin, peers: &Comparison) -> bool {
    let mut admission = Admission::new(Time::ZERO, origin);
    admission.on_searched(Vec::new());
    let later = HOUR + Duration::from_secs(10);
    [HOUR, later].into_iter().any(|now| admission.is_due(now, &sound(10), false, None, peers))
}

#[test]
fn only_more_stake_than_may_be_faulty_admits_or_disputes() {
    for count in 1..=7_u8 {
        for heard in 0..usize::from(count) {
            let is_enough = heard > usize::from(count - 1) / 3;
            let of = |report| among(count, &vec![report; heard]);
            assert_eq!(is_admitted(Origin::Joined, &of(sound(10))), is_enough);
            assert!(!of(sound(10)).is_disputed());
            let other_state = Report { root: hash(9), ..sound(10) };
            let other_block = Report { block: hash(9), ..sound(9) };
            assert_eq!(of(other_state).is_disputed(), is_enough);
            assert_eq!(of(other_block).is_disputed(), is_enough);
            let forgetful = Report { has_memory: false, ..sound(10) };
            let later_epoch = Report { epoch: 1, ..sound(10) };
            for report in [other_state, other_block, forgetful, later_epoch, sound(11)] {
                assert!(!is_admitted(Origin::Joined, &of(report)), "{report:?}");
            }
        }
    }
}

#[test]
fn followers_neither_admit_nor_dispute() {
    assert!(!is_admitted(Origin::Joined, &among(1, &[sound(10); 3])));
    assert!(!is_admitted(Origin::Founded, &among(1, &[sound(10); 3])));
    assert!(!among(1, &[Report { root: hash(9), ..sound(10) }; 3]).is_disputed());
}

#[test]
fn those_who_have_just_elected_a_member_admit_it() {
    let mut admission = Admission::new(HOUR, Origin::Joined);
    let peers = among(1, &[sound(10)]);
    assert!(admission.is_due(HOUR, &sound(10), false, Some(&validators([1])), &peers));
    assert!(!admission.is_due(HOUR, &sound(10), true, Some(&validators([1])), &peers));
}

#[test]
fn restored_validators_wait_for_the_newest_backup() {
    let restored = |height| Report { has_memory: false, ..sound(height) };
    let after = |reports: &[Report]| is_admitted(Origin::AllRestored, &among(4, reports));
    assert!(!after(&[10, 10].map(restored)));
    assert!(!after(&[10, 10, 11].map(restored)));
    assert!(after(&[10, 10, 9].map(restored)));
}

#[test]
fn a_founder_first_hears_those_who_have_the_group_open() {
    let peers = among(1, &[]);
    let mut admission = Admission::new(Time::ZERO, Origin::Founded);
    assert!(!admission.is_due(Time::ZERO, &sound(0), false, None, &peers));
    admission.on_searched(vec![key(1)]);
    assert!(!admission.is_due(Time::ZERO, &sound(0), false, None, &peers));
    assert!(!admission.is_due(HOUR, &sound(0), true, None, &peers));
    assert!(admission.is_due(HOUR, &sound(0), false, None, &peers));
}

#[test]
fn a_dispute_outlasts_the_links_and_ends_by_agreement() {
    let mut comparison = among(4, &[Report { root: hash(9), ..sound(10) }; 2]);
    comparison.retain_links(|_| false);
    assert!(comparison.is_disputed());
    hear(&mut comparison, HOUR, 10, &[sound(10)]);
    assert!(!comparison.is_disputed());
}

#[test]
fn a_member_is_behind_until_it_has_caught_up_and_may_then_lag_briefly() {
    let mut comparison = among(4, &[u64::MAX, 12, 3].map(sound));
    assert_eq!(comparison.behind_by(HOUR, 10), Some(2));
    hear(&mut comparison, HOUR, 12, &[]);
    hear(&mut comparison, HOUR, 12, &[sound(20); 3]);
    assert_eq!(comparison.behind_by(HOUR, 12), None);
    assert_eq!(comparison.behind_by(HOUR + 2 * MAX_LAG, 13), Some(7));
    hear(&mut comparison, HOUR, 12, &[sound(512); 3]);
    assert_eq!(comparison.behind_by(HOUR, 12), Some(500));
}

#[test]
fn each_fault_of_a_validator_is_named() {
    let validator = key(1);
    let own = Report { rules: 2, ..sound(10) };
    let doing = |activity| Report { activity, ..own };
    let by = Duration::from_secs(20);
    let clock = |is_ahead| Concern::Clock { member: validator, by, is_ahead };
    let mut cases = vec![
        (doing(Activity::Halted(Halt::Fork)), Concern::Halted { validator, halt: Halt::Fork }),
        (Report { root: hash(9), ..own }, Concern::Differs { validator, height: 10 }),
        (Report { clock: NOON + 20_000, ..own }, clock(true)),
        (Report { clock: NOON - 20_000, ..own }, clock(false)),
        (sound(10), Concern::OlderRules { member: validator, rules: 0, newest: 2 }),
    ];
    for activity in [Activity::Unadmitted, Activity::Abstaining, Activity::WaitingForDisk] {
        cases.push((doing(activity), Concern::NotVoting { validator, activity: Some(activity) }));
    }
    for (report, concern) in cases {
        assert_eq!(among(4, &[report, own, own]).concerns(HOUR, &own), [concern]);
    }
    let mut comparison = among(4, &[own]);
    assert!(comparison.should_skip(HOUR + MAX_SILENCE, &validator));
    hear(&mut comparison, HOUR, 10, &[Report { run: [1; 16], ..own }]);
    assert_eq!(comparison.concerns(HOUR, &own), [], "it has restarted");
    hear(&mut comparison, HOUR, 10, &[own]);
    assert_eq!(comparison.concerns(HOUR, &own), [Concern::DuplicateKey { validator }]);
}

#[test]
fn validators_that_hear_different_runs_of_one_key_notice_it() {
    let other = Report { sighting: Some((key(1), [9; 16])), ..sound(10) };
    let mut comparison = among(4, &[sound(10), other]);
    assert_eq!(comparison.sighting(HOUR, 2), Some((key(1), [0; 16])));
    for seconds in 1..20 {
        let now = HOUR + Duration::from_secs(seconds);
        hear(&mut comparison, now, 10, &[sound(10), other]);
        let concerns = comparison.concerns(now, &sound(10));
        assert_eq!(concerns.contains(&Concern::DuplicateKey { validator: key(1) }), seconds > 16);
    }
}

#[test]
fn one_wrong_clock_or_late_reports_change_no_time() {
    for wrong in [0, NOON - 4_000, NOON + 4_000, u64::MAX] {
        let liar = Report { clock: wrong, ..sound(10) };
        assert_eq!(among(4, &[sound(10); 2]).time(HOUR, wrong), NOON);
        assert_eq!(among(4, &[liar, sound(10)]).time(HOUR, NOON), NOON);
        assert_eq!(among(4, &[liar]).time(HOUR, NOON), NOON);
    }
    let mut comparison = among(4, &[sound(10); 3]);
    let later = HOUR + Duration::from_secs(10);
    hear(&mut comparison, later, 10, &[sound(10); 3]);
    assert_eq!(comparison.time(later, NOON + 10_000), NOON + 10_000);
}

#[test]
fn the_common_time_ignores_even_a_slightly_wrong_clock() {
    for wrong in [0, NOON - 900, NOON + 900, u64::MAX] {
        assert_eq!(among(4, &[sound(10); 3]).common_time(HOUR, wrong), NOON);
    }
}

#[test]
fn time_follows_a_large_jump_only_once_it_is_trusted() {
    let mut time = TrustedTime::new(Time::ZERO, NOON);
    time.trust(Time::ZERO, 0);
    assert_eq!(time.limit(HOUR, NOON + MAX_TIME_JUMP), NOON + MAX_TIME_JUMP);
    let far = NOON + 2 * MAX_TIME_JUMP;
    assert_eq!(time.limit(HOUR, far), NOON + 3_600_000);
    time.trust(HOUR, far);
    assert_eq!(time.limit(HOUR, far), far);
}

#[test]
fn a_clock_is_blamed_only_if_most_clocks_agree_on_another_time() {
    for heard in 2..=5_u8 {
        for case in 0..3_u64.pow(heard.into()) {
            let clock = |member: u8| NOON + case / 3_u64.pow(member.into()) % 3 * 60_000;
            let report = |member| Report { clock: clock(member), ..sound(10) };
            let others: Vec<_> = (1..heard).map(report).collect();
            let concerns = among(5, &others).concerns(HOUR, &report(0));
            let unlike = |one| (0..heard).filter(move |other| clock(*other) != clock(one));
            let right = (0..heard).find(|one| 2 * unlike(*one).count() < usize::from(heard));
            let blamed = concerns.iter().filter_map(|concern| match concern {
                Concern::Clock { member, .. } => Some(*member),
                _ => None,
            });
            assert!(blamed.eq(right.into_iter().flat_map(unlike).map(key)), "{concerns:?}");
            assert_eq!(concerns.is_empty(), unlike(0).count() == 0);
        }
    }
}

#[test]
fn a_reopened_validator_hears_its_followers_but_neither_silence_nor_a_claim_holds_it_up() {
    for (reports, is_behind, is_prompt) in [
        (&[sound(10), sound(3)][..], false, true),
        (&[sound(10), sound(10)], true, false),
        (&[sound(10), sound(11)], false, false),
        (&[sound(10), Report { block: hash(9), ..sound(10) }], false, false),
        (&[sound(10)], false, false),
    ] {
        let peers = among(1, reports);
        let mut admission = Admission::reopened(HOUR, vec![key(1), key(2)]);
        admission.on_searched(Vec::new());
        assert_eq!(admission.is_due(HOUR, &sound(10), is_behind, None, &peers), is_prompt);
        let later = HOUR + Duration::from_secs(7);
        assert!(admission.is_due(later, &sound(10), is_behind, None, &peers));
    }
}

#[test]
fn a_validator_on_a_copy_takes_no_silence_for_consent() {
    let on_copy = |height| Report { has_memory: false, ..sound(height) };
    for (validators, reports, expected) in [
        (1, &[sound(10), sound(3), sound(10)][..], true),
        (1, &[sound(10), sound(10)], false),
        (1, &[sound(10), sound(10), sound(11)], false),
        (4, &[sound(10), sound(10)], true),
        (4, &[sound(10), on_copy(10)], false),
        (4, &[on_copy(10), on_copy(10), on_copy(9)], true),
        (5, &[on_copy(10), on_copy(10), on_copy(10)], false),
    ] {
        let peers = among(validators, reports);
        let electors = self::validators([1]);
        let mut admission = Admission::copied(HOUR, vec![key(3)]);
        admission.on_searched(Vec::new());
        for now in [HOUR, HOUR + Duration::from_secs(7)] {
            let is_due = admission.is_due(now, &sound(10), false, Some(&electors), &peers);
            assert_eq!(is_due, expected, "{validators} validators, {reports:?}");
        }
    }
}

#[test]
fn a_validator_that_has_halted_on_a_fork_disputes_nothing() {
    let forked = Report { block: hash(9), activity: Activity::Halted(Halt::Fork), ..sound(9) };
    assert!(!among(2, &[forked]).is_disputed());
}

#[test]
fn a_member_that_keeps_up_with_a_fast_group_over_a_slow_link_is_current() {
    let mut comparison = among(4, &[sound(10); 3]);
    for round in 1..10_u32 {
        let now = HOUR + round * REPORT_INTERVAL;
        let height = u64::from(round) * 1000;
        hear(&mut comparison, now, height - 300, &[sound(height); 3]);
        assert_eq!(comparison.behind_by(now, height - 300), None);
        hear(&mut comparison, now + Duration::from_millis(600), height, &[]);
    }
}

#[test]
fn a_clock_that_is_set_back_counts_at_once() {
    let mut comparison = among(3, &[Report { clock: NOON + 60_000, ..sound(10) }; 2]);
    hear(&mut comparison, HOUR, 10, &[sound(10)]);
    assert_eq!(comparison.time(HOUR, NOON), NOON);
}
