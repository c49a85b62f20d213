use std::ops::Range;

use super::*;
use crate::proto::edges::{
    Outage, Source,
    pages::{self, NEWS, NOBODY, PRIVATE},
};

fn at(second: u64) -> Duration {
    Duration::from_secs(second)
}

/// Returns the judge of a calm site, whose source and rules have the version 1.
fn calm(edges: usize, source: Source) -> Judge {
    let setting = Setting { founders: edges, source, https: None, renews: false, near: Vec::new() };
    let mut judge = Judge::new(&setting);
    (0..edges).for_each(|edge| judge.on_step(at(0), Step::Join(edge)));
    judge.on_changed(Change::Source, 1);
    judge.on_changed(Change::Rules, 1);
    judge.on_calm(at(0));
    (0..edges).for_each(|edge| judge.on_probe(at(1), &served(1, edge, 1)));
    judge
}

fn served(second: u64, edge: usize, source: u32) -> Attempt {
    let request = Request { target: format!("{}?{second}", pages::file(0)), user: NOBODY };
    let response = Ok(Response { rules: 1, body: pages::body(source, 0, NOBODY, request.path()) });
    Attempt { began: at(second), edge, request, response }
}

fn failed(second: u64, edge: usize) -> Attempt {
    Attempt { response: Err("no certificate".to_owned()), ..served(second, edge, 1) }
}

fn claim(judge: &mut Judge, seconds: Range<u64>, edge: usize, named: &[usize], is_ready: bool) {
    for now in seconds.map(at) {
        let named = Some(named.iter().copied().collect());
        let claims =
            Claims { began: now, named, is_ready: Some(is_ready), complains: Some(!is_ready) };
        judge.on_claims(now, edge, claims);
    }
}

fn broken(judge: &Judge) -> Vec<Rule> {
    judge.breaches.keys().copied().collect()
}

#[test]
fn a_visitor_may_wait_15_seconds_from_when_an_edge_is_able() {
    let mut judge = calm(1, Source::Origin);
    judge.on_step(at(2), Step::Restart(0));
    judge.on_try(at(30), 0, at(2), Err("refused"));
    judge.on_probe(at(30), &served(30, 0, 1));
    judge.on_try(at(45), 0, at(2), Err("SERVFAIL"));
    assert_eq!(broken(&judge), []);
    judge.on_try(at(46), 0, at(2), Ok(()));
    assert_eq!(broken(&judge), [UNSERVED]);
}

#[test]
fn edges_that_all_fail_are_excused_only_by_the_steps() {
    let publish = Step::Change(Change::Source, 0);
    for (source, steps, is_excused) in [
        (Source::Origin, &[Step::Kill(0), Step::FillDisk(1), Step::Freeze(2)][..], false),
        (Source::Origin, &[Step::LoseOrigin(None, Outage::Silent)], true),
        (Source::Origin, &[Step::Kill(0), Step::Drain(1), Step::Wipe(2)], true),
        (Source::Folder, &[Step::Kill(0), Step::Kill(1)], false),
        (Source::Folder, &[publish, Step::Kill(0)], false),
        (Source::Folder, &[publish, Step::Kill(0), Step::Kill(1)], true),
        (Source::Folder, &[Step::Cut(0), publish, Step::Kill(0)], true),
    ] {
        let mut judge = calm(3, source);
        steps.iter().for_each(|step| judge.on_step(at(2), *step));
        (0..3).for_each(|edge| judge.on_probe(at(3), &failed(3, edge)));
        judge.on_try(at(20), 0, at(3), Err("no answer"));
        assert_eq!(broken(&judge).is_empty(), is_excused, "{steps:?}");
    }
}

#[test]
fn dns_must_stop_naming_an_unable_edge_for_good() {
    let mut judge = calm(2, Source::Origin);
    judge.on_probe(at(2), &failed(2, 1));
    claim(&mut judge, 2..13, 0, &[0, 1], true);
    for second in [20, 30, 40] {
        assert_eq!(broken(&judge), []);
        claim(&mut judge, second - 5..second, 0, &[0], true);
        claim(&mut judge, second..second + 1, 0, &[0, 1], true);
    }
    judge.on_probe(at(41), &failed(41, 1));
    claim(&mut judge, 41..42, 0, &[0], true);
    assert_eq!(broken(&judge), [MISDIRECTED]);
}

#[test]
fn an_edge_that_recovers_may_be_named_before_a_probe_shows_it() {
    let mut judge = calm(2, Source::Origin);
    judge.on_probe(at(2), &failed(2, 1));
    claim(&mut judge, 2..20, 0, &[0], true);
    claim(&mut judge, 20..24, 0, &[0, 1], true);
    judge.on_probe(at(24), &served(21, 1, 1));
    claim(&mut judge, 24..30, 0, &[0, 1], true);
    assert_eq!(broken(&judge), []);
}

#[test]
fn a_fault_right_after_a_recovery_has_its_own_limit() {
    let mut judge = calm(2, Source::Origin);
    judge.on_probe(at(2), &failed(2, 1));
    claim(&mut judge, 2..20, 0, &[0], true);
    claim(&mut judge, 2..20, 1, &[0], false);
    judge.on_probe(at(20), &served(20, 1, 1));
    let mut deny_fault = |seconds: Range<u64>| {
        for second in seconds {
            judge.on_probe(at(second), &failed(second, 1));
            (0..2).for_each(|edge| claim(&mut judge, second..second + 1, edge, &[0, 1], true));
        }
        BTreeSet::from_iter(broken(&judge))
    };
    assert_eq!(deny_fault(21..31), [].into());
    assert_eq!(deny_fault(31..41), [MISDIRECTED, READY, Rule::UNNAMED].into());
}

#[test]
fn a_name_server_that_reaches_no_able_edge_may_name_any() {
    let mut judge = calm(2, Source::Origin);
    judge.on_step(at(2), Step::Cut(1));
    judge.on_step(at(2), Step::LoseOrigin(Some(1), Outage::Refused));
    claim(&mut judge, 2..40, 1, &[0, 1], false);
    assert_eq!(broken(&judge), []);
}

#[test]
fn an_able_edge_must_be_named_and_ready() {
    let mut judge = calm(2, Source::Origin);
    claim(&mut judge, 2..40, 0, &[0, 1], true);
    claim(&mut judge, 40..50, 0, &[0], false);
    assert_eq!(broken(&judge), []);
    claim(&mut judge, 50..60, 0, &[0], false);
    assert_eq!(broken(&judge), [UNREADY, LEFT_OUT]);
}

#[test]
fn a_round_lasts_until_an_unable_edge_admits_it_or_is_convicted() {
    for admits in [true, false] {
        let mut judge = calm(1, Source::Origin);
        judge.on_step(at(2), Step::LoseOrigin(None, Outage::Refused));
        assert!(!judge.has_heard_all());
        judge.on_probe(at(2), &failed(2, 0));
        claim(&mut judge, 2..10, 0, &[0], true);
        assert!(!judge.has_heard_all());
        claim(&mut judge, 10..30, 0, &[0], !admits);
        assert!(judge.has_heard_all());
        assert_eq!(broken(&judge), if admits { vec![] } else { vec![READY, Rule::UNNAMED] });
    }
}

#[test]
fn only_the_whole_page_of_the_user_and_path_passes() {
    let (path, _) = PRIVATE[0];
    let own = pages::body(1, 0, "ann", path);
    for (body, is_own) in [
        (own.clone(), true),
        (pages::body(1, 0, "bob", path), false),
        (pages::body(1, 0, NOBODY, path), false),
        (pages::body(1, 0, "ann", NEWS), false),
        (own[..own.len() - 1].to_owned(), false),
        (String::new(), false),
    ] {
        let mut judge = calm(1, Source::Origin);
        let request = Request { target: path.to_owned(), user: "ann" };
        let response = Ok(Response { rules: 1, body });
        judge.on_attempt(at(2), &Attempt { began: at(2), edge: 0, request, response });
        assert_eq!(broken(&judge), if is_own { vec![] } else { vec![FOREIGN] });
    }
}

#[test]
fn an_edge_never_shows_an_earlier_source() {
    let mut judge = calm(2, Source::Origin);
    judge.on_probe(at(3), &served(3, 0, 2));
    // This request began before the other was answered.
    judge.on_probe(at(4), &served(2, 0, 1));
    assert_eq!(broken(&judge), []);
    judge.on_probe(at(5), &served(5, 0, 1));
    assert_eq!(broken(&judge), [UNDONE]);
}

#[test]
fn a_wiped_edge_shows_at_least_what_all_had_unless_it_was_alone() {
    for (edges, expected) in [(2, vec![UNDONE]), (1, vec![])] {
        let mut judge = calm(edges, Source::Origin);
        judge.on_step(at(2), Step::Wipe(0));
        judge.on_probe(at(3), &served(3, 0, 0));
        assert_eq!(broken(&judge), expected);
    }
}

#[test]
fn an_edge_follows_a_change_once_it_can() {
    let mut judge = calm(2, Source::Origin);
    judge.on_step(at(2), Step::Cut(1));
    judge.on_step(at(2), Step::Change(Change::Source, 0));
    judge.on_changed(Change::Source, 2);
    (3..30).for_each(|second| judge.on_probe(at(second), &served(second, 1, 1)));
    assert_eq!(broken(&judge), []);
    judge.on_healed(at(30));
    (30..50).for_each(|second| judge.on_probe(at(second), &served(second, 1, 1)));
    assert_eq!(broken(&judge), [OUTDATED]);
}

#[test]
fn a_site_is_calm_when_all_serve_the_latest_and_name_each_other() {
    let mut judge = calm(2, Source::Origin);
    claim(&mut judge, 2..3, 0, &[0, 1], true);
    claim(&mut judge, 2..3, 1, &[1], true);
    assert_eq!(judge.amiss().unwrap(), "edge 1 names Some({1})");
    claim(&mut judge, 3..4, 1, &[0, 1], true);
    assert_eq!(judge.amiss(), None);
    judge.on_changed(Change::Source, 2);
    assert_eq!(judge.amiss().unwrap(), "edge 0 lacks the last Source");
}
