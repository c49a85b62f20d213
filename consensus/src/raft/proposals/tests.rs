use aether_sim::Draw;

use super::*;

fn proposals() -> Proposals {
    let mut proposals = Proposals::new(PublicKey::from_bytes([1; 32]));
    proposals.on_new_leader();
    proposals
}

/// Submits a command each millisecond for a second, and answers none. Returns the times at
/// which batches left.
fn departures(command_len: usize) -> Vec<u64> {
    let mut proposals = proposals();
    let mut callers = Vec::new();
    let leaves = |millis: &u64| {
        let (reply, caller) = oneshot::channel();
        callers.push(caller);
        proposals.submit(vec![0; command_len], reply, 4 * FULL_BATCH);
        proposals.next_batch(Time::ZERO + Duration::from_millis(*millis), 0).is_some()
    };
    (0..1000).filter(leaves).collect()
}

#[test]
fn commands_do_not_wait_for_a_long_round_trip_and_stay_bounded() {
    let times = departures(100);
    assert_eq!(times[..5], [0, 1, 5, 9, 13]);
    assert_eq!(times.len(), 128);
}

#[test]
fn large_batches_wait_for_an_answer() {
    assert_eq!(departures(FULL_BATCH / 2), [0, 1]);
}

/// A copy of the log, whose entries have a time and a batch.
#[derive(Default)]
struct Log {
    unapplied: VecDeque<(u64, Arc<[u8]>)>,
    sessions: Sessions,
    time: u64,
    commands: Vec<u8>,
}

impl Log {
    fn ids(&self) -> impl Iterator<Item = CommandBatchId> {
        self.unapplied.iter().map(|(_, data)| BatchHead::of(data).unwrap().id)
    }

    fn apply_one(&mut self, proposals: &mut Proposals) {
        let Some((time, data)) = self.unapplied.pop_front() else { return };
        let batch = CommandBatch::decode(&data).unwrap();
        self.time = time;
        match self.sessions.check(&batch.id, batch.expires, time) {
            Ok(()) => {
                self.sessions.note(&batch.id, time);
                self.sessions.forget(time);
                self.commands.extend(batch.commands.concat());
                proposals.finish(&batch.id);
            }
            Err(Skipped::Expired) => proposals.on_expired(&batch.id, time),
            Err(_) => {}
        }
    }
}

enum Sent {
    Batch(u64, Arc<[u8]>),
    Read(Waiter),
}

/// Has a follower submit the commands 0 to 99 over links of any speed. With the probability
/// `faults`, a batch is lost, the leader changes, or its clock jumps. Returns the
/// applied commands, and how many commands were sent.
fn simulate(seed: u64, faults: f64) -> (Vec<u8>, usize) {
    let mut draw = Draw::new(seed);
    let speed = [0.003, 0.03, 0.9][seed as usize % 3];
    let [mut own, mut nobody] = [proposals(), proposals()];
    let [mut leader, mut follower] = [Log::default(), Log::default()];
    let [mut up, mut down] = [VecDeque::new(), VecDeque::new()];
    let mut callers = Vec::new();
    let mut clock = 0;
    let mut sent = 0;
    for now in (0..5_000_000).map(|step| Time::from_millis(10 * step)) {
        if callers.len() < 100 && draw.chance(speed) {
            let (reply, caller) = oneshot::channel();
            own.submit(vec![callers.len() as u8], reply, FULL_BATCH);
            callers.push(caller);
        } else if callers.len() == 100 && own.is_empty() {
            break;
        }
        up.extend(own.look_for_loss(now, follower.ids()).map(Sent::Read));
        while let Some(data) = own.next_batch(now, follower.time) {
            sent += CommandBatch::decode(&data).unwrap().commands.len();
            up.extend((!draw.chance(faults)).then_some(Sent::Batch(0, data)));
        }
        if !draw.chance(speed) {
            continue;
        }
        match up.pop_front() {
            Some(Sent::Batch(_, data)) => {
                let head = BatchHead::of(&data).unwrap();
                let turn = head.turn(&leader.sessions, leader.time, leader.ids());
                if turn == Turn::Due {
                    leader.unapplied.push_back((clock, data.clone()));
                    // A read that arrives in the same round is answered first.
                    if matches!(up.front(), Some(Sent::Read(_))) {
                        down.extend(up.pop_front());
                    }
                    down.push_back(Sent::Batch(clock, data));
                }
            }
            read => down.extend(read),
        }
        match down.pop_front() {
            Some(Sent::Batch(time, data)) => follower.unapplied.push_back((time, data)),
            Some(Sent::Read(read)) => drop(read.send(())),
            None => {}
        }
        for (log, proposals) in [(&mut leader, &mut nobody), (&mut follower, &mut own)] {
            if draw.chance(0.5) {
                log.apply_one(proposals);
            }
        }
        if draw.chance(faults / 4.0) {
            up.clear();
            own.on_new_leader();
        }
        clock += if draw.chance(faults / 10.0) { 2 * LASTING } else { 1 };
    }
    (follower.commands, sent)
}

#[test]
fn nothing_is_sent_twice_however_slow_the_link() {
    for seed in 0..aether_checks::size(5, 30) {
        assert_eq!(simulate(seed, 0.0), ((0..100).collect(), 100), "seed {seed}");
    }
}

#[test]
fn commands_are_applied_once_and_in_order_despite_losses_new_leaders_and_clock_jumps() {
    for seed in 0..aether_checks::size(20, 90) {
        assert_eq!(simulate(seed, 0.1).0, Vec::from_iter(0..100), "seed {seed}");
    }
}

#[test]
fn a_batch_whose_caller_has_left_stays_while_a_later_one_needs_it() {
    let mut proposals = proposals();
    let [first, second] = [1, 2].map(|command| {
        let (reply, caller) = oneshot::channel();
        proposals.submit(vec![command], reply, FULL_BATCH);
        proposals.next_batch(Time::ZERO, 0).unwrap();
        caller
    });
    for (caller, left) in [(first, 2), (second, 0)] {
        drop(caller);
        proposals.prune();
        assert_eq!(proposals.inflight.len(), left);
    }
}

#[test]
fn a_snapshot_fails_only_the_commands_that_it_may_have_applied() {
    for (applied, time, failed) in [(0, 0, 0), (1, 0, 1), (2, 0, 2), (0, 2 * LASTING, 2)] {
        let mut proposals = proposals();
        let mut sessions = Sessions::default();
        let mut callers = [0, 1].map(|number| {
            let (reply, caller) = oneshot::channel();
            proposals.submit(vec![1], reply, FULL_BATCH);
            let data = proposals.next_batch(Time::ZERO, 0).unwrap();
            if number < applied {
                sessions.note(&BatchHead::of(&data).unwrap().id, 0);
            }
            caller
        });
        proposals.on_snapshot(&sessions, time);
        for (number, caller) in callers.iter_mut().enumerate() {
            let has_failed = matches!(caller.try_recv(), Ok(Err(SubmitError::Expired)));
            assert_eq!(has_failed, number < failed, "{applied} applied at {time}");
        }
        let again = std::iter::from_fn(|| proposals.next_batch(Time::ZERO, time));
        assert_eq!(again.count(), 2 - failed);
    }
}

#[test]
fn a_batch_gets_its_turn_after_any_pause() {
    let pauses = || (0..25).map(|step| step * LASTING / 20);
    for (before, in_flight) in pauses().flat_map(|one| pauses().map(move |other| (one, other))) {
        let mut proposals = proposals();
        let mut log = Log::default();
        for (created, arrived) in [(0, 0), (before, before + in_flight)] {
            let (reply, _caller) = oneshot::channel();
            proposals.submit(vec![1], reply, FULL_BATCH);
            let data = proposals.next_batch(Time::ZERO, created).unwrap();
            log.sessions.forget(arrived);
            let turn = BatchHead::of(&data).unwrap().turn(&log.sessions, arrived, log.ids());
            assert_eq!(turn, Turn::Due, "after {before} and {in_flight} ms");
            log.unapplied.push_back((arrived, data));
            log.apply_one(&mut proposals);
        }
    }
}
