use tokio::sync::oneshot;

use super::*;
use crate::simplex::proto::item::MAX_LOT;

#[test]
fn what_a_fast_clock_has_dated_expires_once_the_time_is_right() {
    for (expires, is_dropped) in [(LASTING, false), (LASTING + 60_000, true), (u64::MAX, true)] {
        let mut pool = Pool::new([1; 16], 1 << 20, Histogram::new([1.0]));
        let (reply, mut answer) = oneshot::channel();
        pool.submit(&[1], reply, expires, Order::Kept);
        assert_eq!(pool.take_unsent().len(), 1);
        assert_eq!(pool.expire(0, &SubmitError::Expired), is_dropped);
        assert_eq!(matches!(answer.try_recv(), Ok(Err(SubmitError::Expired))), is_dropped);
    }
}

#[test]
fn what_has_expired_doesn_t_hold_up_what_is_counted_after_it() {
    let mut pool = Pool::new([1; 16], 1 << 20, Histogram::new([1.0]));
    let submit = |pool: &mut Pool| {
        let (reply, answer) = oneshot::channel();
        pool.submit(&[1], reply, 10, Order::Kept);
        assert_eq!(pool.take_unsent().len(), 1);
        answer
    };
    let mut answer = submit(&mut pool);
    assert!(!pool.expire(2_010, &SubmitError::Expired), "blocks may lag");
    assert!(pool.expire(2_011, &SubmitError::Expired));
    assert!(matches!(answer.try_recv(), Ok(Err(SubmitError::Expired))));
    pool.start_session([2; 16]);
    let _answer = submit(&mut pool);
    let waiting: Vec<CommandBatchId> = pool.order.into_values().collect();
    assert_eq!(waiting, [CommandBatchId { session: [2; 16], number: 1 }]);
}

#[test]
fn commands_gather_only_behind_others_and_up_to_a_frame() {
    let mut pool = Pool::new([1; 16], 8 << 20, Histogram::new([1.0]));
    let submit =
        |pool: &mut Pool, len| pool.submit(&vec![0; len], oneshot::channel().0, 10, Order::Kept);
    submit(&mut pool, 1);
    assert!(pool.has_unsent() && !pool.is_gathering(), "a lone command doesn't wait");
    pool.take_unsent();
    for _ in 0..FRAME_BYTES / MAX_LOT {
        assert!(pool.is_gathering());
        submit(&mut pool, MAX_LOT);
    }
    assert!(!pool.is_gathering());
    pool.take_unsent();
    assert!(!pool.has_unsent() && pool.outbox.bytes() > 0, "the rest waits for the window");
    pool.release_all();
    pool.take_unsent();
    for id in pool.order.clone().values() {
        assert_eq!(pool.finish_batch(id).count(), 1);
    }
    assert!(!pool.has_unsent() && !pool.is_gathering());
    assert_eq!(pool.quota.used[&Source::Local], 0);
}

#[test]
fn a_stale_batch_is_refused_only_once_its_withdrawal_is_final() {
    let mut pool = Pool::new([1; 16], 1 << 20, Histogram::new([1.0]));
    let (reply, mut answer) = oneshot::channel();
    pool.submit(&[1], reply, 10, Order::Kept);
    pool.take_unsent();
    let id = *pool.replies.keys().next().unwrap();
    for (reason, frames) in [(None, 0), (Some("stale"), 1), (Some("again"), 0)] {
        pool.recheck(id, |_| reason.map(str::to_owned));
        assert_eq!(pool.take_unsent().len(), frames);
        assert!(answer.try_recv().is_err());
    }
    pool.finish_withdrawal(&id);
    let answer = answer.try_recv();
    assert!(matches!(answer, Ok(Err(SubmitError::Refused { reason })) if reason == "stale"));
}

#[test]
fn no_query_joins_a_barrier_that_was_resent() {
    let mut pool = Pool::new([1; 16], 1 << 20, Histogram::new([1.0]));
    pool.barrier(10, Box::new(|_| ()));
    pool.barrier(10, Box::new(|_| ()));
    assert_eq!((pool.resend_frames(Duration::ZERO).len(), pool.len()), (1, 1));
    pool.barrier(10, Box::new(|_| ()));
    assert_eq!(pool.len(), 2);
}

#[test]
fn nobody_takes_the_quota_of_others() {
    let mut quota = Quota { max_bytes: 500, used: BTreeMap::new() };
    // The four validators get a fifth each, and the followers share a fifth.
    let others = [Source::Validator(Peer(1)), Source::Follower];
    assert!(!quota.fits(Source::Local, 101, 4) && quota.fits(Source::Local, 100, 4));
    quota.reserve(Source::Local, 100);
    assert!(!quota.fits(Source::Local, 1, 4));
    for other in others {
        assert!(quota.fits(other, 125, 4) && !quota.fits(other, 126, 4), "with some slack");
    }
    quota.release(Source::Local, 30);
    assert!(quota.fits(Source::Local, 30, 4) && !quota.fits(Source::Local, 31, 4));
}
