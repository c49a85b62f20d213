//! Rule 5: calls are queued while all instances are busy.

use super::*;

fn busy(millis: u64) -> Ended {
    Ended::Overloaded { retry_after: ms(millis) }
}

/// Sets up an instance with one running call, a 400 ms retry delay and four queued calls.
fn one_runs_and_four_wait(fixture: &mut Fixture) -> Emitted {
    for _ in 0..5 {
        let call = fixture.plain();
        fixture.handle(Input::Patient(call));
    }
    let mut sent = std::mem::take(&mut fixture.sent);
    let runs = sent.remove(0);
    for refused in sent {
        fixture.end(refused, busy(400));
    }
    assert!(fixture.sent.is_empty() && fixture.done.is_empty());
    runs
}

fn sent(fixture: &mut Fixture) -> Vec<u64> {
    fixture.sent.drain(..).map(|out| out.call.0).collect()
}

#[test]
fn one_goes_when_the_time_is_over_and_the_others_one_by_one() {
    let mut fixture = Fixture::new(Config::default(), 1);
    one_runs_and_four_wait(&mut fixture);
    for (millis, call) in [(400, 2), (100, 3), (100, 4), (100, 5)] {
        let before = fixture.now;
        fixture.wait();
        assert_eq!((fixture.now.since(before), sent(&mut fixture)), (ms(millis), vec![call]));
    }
    assert_eq!(fixture.balancer.poll_timeout(), Some(Time::from_millis(11_000)), "their deadline");
}

#[test]
fn who_is_refused_again_keeps_its_place_and_holds_up_the_others() {
    let mut fixture = Fixture::new(Config::default(), 1);
    one_runs_and_four_wait(&mut fixture);
    fixture.wait();
    let again = fixture.sent.pop().expect("the first that waits");
    fixture.end(again, busy(700));
    let before = fixture.now;
    fixture.wait();
    assert_eq!((fixture.now.since(before), sent(&mut fixture)), (ms(700), vec![2]));
}

#[test]
fn an_answer_lets_the_next_one_in_at_once() {
    let mut fixture = Fixture::new(Config::default(), 1);
    let runs = one_runs_and_four_wait(&mut fixture);
    fixture.after(ms(10));
    fixture.end(runs, Ended::Ok);
    assert_eq!(sent(&mut fixture), [2]);
    // A new call is queued behind them.
    let late = fixture.plain();
    fixture.handle(Input::Patient(late));
    assert!(fixture.sent.is_empty());
}

#[test]
fn who_comes_just_when_an_instance_is_free_stands_behind_the_others() {
    let mut fixture = Fixture::new(Config::default(), 1);
    one_runs_and_four_wait(&mut fixture);
    fixture.now = fixture.now + ms(400);
    let late = fixture.plain();
    fixture.handle(Input::Patient(late));
    assert_eq!(sent(&mut fixture), [2]);
}

#[test]
fn of_sixteen_free_handlers_one_is_left_to_others() {
    let mut fixture = Fixture::new(Config::default(), 1);
    let mut runs = one_runs_and_four_wait(&mut fixture);
    let mut left = 0;
    for _ in 0..64 {
        let call = fixture.plain();
        fixture.handle(Input::Patient(call));
        fixture.end(runs, Ended::Ok);
        if fixture.sent.is_empty() {
            left += 1;
            fixture.wait();
        }
        runs = fixture.sent.pop().expect("the next one");
        // The instance has only one handler, so it refuses the next queued call.
        fixture.wait();
        let refused = fixture.sent.pop().expect("the one behind it");
        fixture.end(refused, busy(400));
    }
    assert_eq!(left, 4);
}

#[test]
fn who_is_refused_goes_to_one_that_is_free() {
    let mut fixture = Fixture::new(Config::default(), 2);
    let call = fixture.plain();
    let first = {
        fixture.handle(Input::Patient(call));
        fixture.sent.pop().expect("an attempt")
    };
    fixture.end(first, busy(400));
    let second = fixture.sent.pop().expect("another, at once");
    assert_ne!(second.instance, first.instance);
}

#[test]
fn nobody_waits_longer_than_its_deadline() {
    let mut fixture = Fixture::new(Config::default(), 1);
    let call = fixture.plain();
    fixture.handle(Input::Patient(call));
    let out = fixture.sent.pop().expect("an attempt");
    fixture.end(out, busy(60_000));
    fixture.after(ms(9_999));
    assert_eq!(fixture.outcomes(), []);
    fixture.after(ms(1));
    assert_eq!(fixture.outcomes(), [Outcome::Overloaded { retry_after: ms(50_000) }]);
    // A cancelled call leaves the queue.
    let call = fixture.plain();
    fixture.handle(Input::Patient(call));
    fixture.handle(Input::Cancel(call.id));
    assert_eq!(fixture.outcomes(), [Outcome::Cancelled]);
    assert_eq!(fixture.balancer.poll_timeout(), None);
}

#[test]
fn who_names_an_instance_does_not_wait_for_it() {
    let mut fixture = Fixture::new(Config::default(), 1);
    let call = Call { target: Target::Peer(instance(1).peer), ..fixture.plain() };
    fixture.handle(Input::Patient(call));
    let Emitted { attempt, .. } = fixture.sent.pop().expect("an attempt");
    fixture.handle(Input::Ended { attempt, ended: busy(400) });
    assert_eq!(fixture.outcomes(), [Outcome::Attempted { attempt, ended: busy(400) }]);
}

#[test]
fn who_is_to_begin_now_is_refused_unless_it_has_begun() {
    let mut fixture = Fixture::new(Config::default(), 1);
    let runs = one_runs_and_four_wait(&mut fixture);
    for call in [runs.call, CallId(2)] {
        fixture.handle(Input::BeginNow(call));
    }
    let refused = Outcome::Overloaded { retry_after: ms(400) };
    assert_eq!(fixture.done, [(CallId(2), refused)]);
    // A call that was already sent isn't queued again when refused.
    fixture.end(runs, busy(400));
    assert_eq!(fixture.done.last(), Some(&(runs.call, refused)));
}
