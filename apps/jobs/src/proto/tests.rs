//! The planner's rules, on simulated workers.

mod world;

use aether_core::{BlobId, SecretKey};
use rand::RngExt as _;

use self::world::{Fault, World, node, shared, staged};
use super::{entry::TaskId, *};
use crate::{
    ids::{Blob, JobId, encode},
    job::Draft,
    program::TaskError,
    status::{JobState, JobStatus, Phase},
};

/// Returns the seeds to try: `AETHER_SEED` alone, or `AETHER_SEEDS` many.
fn seeds(default: u64) -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    number("AETHER_SEED").map_or(0..number("AETHER_SEEDS").unwrap_or(default), |one| one..one + 1)
}

fn failure(status: &JobStatus) -> &str {
    &status.failure.as_ref().expect("the job fails").details.message
}

#[test]
fn each_split_counts_once_through_any_faults_even_if_maps_are_random() {
    for seed in seeds(100) {
        let mut job = if seed % 2 == 0 { staged(6) } else { shared() };
        job.program.reduce.take_if(|_| seed % 5 == 0);
        let mut world = World::new(seed, 4, job);
        world.are_maps_random = true;
        for _ in 0..8 {
            let pause = world.rng.random_range(0..12);
            world.run_for(pause);
            let victim = world.rng.random_range(0..4);
            match world.rng.random_range(0..5) {
                0 => world.replace_coordinator(victim),
                1 => world.inflict(victim, Fault::Cut),
                2 | 3 => world.inflict(victim, Fault::Killed),
                _ => world.heal(victim),
            }
        }
        (0..4).for_each(|victim| world.heal(victim));
        world.succeed();
    }
}

#[test]
fn after_the_copies_any_one_node_may_die_for_good() {
    for seed in seeds(60) {
        let mut world = World::new(seed, 3, staged(5));
        world.are_maps_random = true;
        world.run_through(Phase::Copy);
        world.run_for(seed / 3 % 20);
        world.inflict((seed % 3) as usize, Fault::Killed);
        assert!(world.succeed().result.unwrap().holders.len() >= 2);
    }
}

#[test]
fn the_asker_is_one_of_the_two_nodes_that_keep_the_result() {
    for seed in seeds(10) {
        let holders = World::new(seed, 7, shared()).succeed().result.unwrap().holders;
        assert!(holders.len() == 2 && holders.contains(&node(0)), "{holders:?}");
    }
}

#[test]
fn outputs_that_a_live_node_has_lost_are_made_again() {
    let mut world = World::new(0, 3, staged(30));
    world.run_through(Phase::Map);
    world.lose_outputs(1);
    world.succeed();
}

#[test]
fn a_new_coordinator_repeats_no_work() {
    let mut world = World::new(0, 3, shared());
    for successor in 0..10 {
        world.run_for(2);
        world.replace_coordinator(successor % 3);
    }
    world.succeed();
    assert_eq!(world.maps_run, 6);
}

#[test]
fn the_death_of_a_coordinator_costs_one_lease_and_not_two() {
    let mut world = World::new(0, 3, shared());
    world.replace_coordinator(1);
    world.run_for(1);
    world.inflict(1, Fault::Killed);
    world.replace_coordinator(2);
    let waits = world.status().tasks.into_iter().filter_map(|task| task.waits_for);
    assert!(waits.collect::<String>().contains(&node(1).to_string()));
}

#[test]
fn an_absent_sharer_is_awaited_and_then_named() {
    for is_partial in [false, true] {
        let mut job = shared();
        job.is_partial = is_partial;
        let mut world = World::new(0, 3, job);
        world.inflict(2, Fault::Killed);
        world.run_for(40);
        assert!(world.status().stall.unwrap().contains(&node(2).to_string()));
        if is_partial {
            assert!(world.succeed().left_out.into_keys().eq([node(2)]));
        } else {
            assert!(failure(&world.finish()).contains(&node(2).to_string()));
        }
    }
}

#[test]
fn a_partial_result_has_all_or_none_of_a_nodes_files() {
    for seed in seeds(30) {
        let mut job = shared();
        job.is_partial = true;
        let mut world = World::new(seed, 3, job);
        world.run_for(seed % 30);
        world.inflict(1, Fault::Killed);
        world.succeed();
    }
}

#[test]
fn an_asker_that_dies_before_the_copies_is_named() {
    let mut world = World::new(0, 3, staged(3));
    world.inflict(0, Fault::Killed);
    assert!(failure(&world.finish()).contains(&node(0).to_string()));
}

#[test]
fn a_straggler_gets_a_second_worker() {
    let mut job = staged(16);
    job.program.reduce = None;
    let mut world = World::new(0, 3, job);
    world.inflict(1, Fault::Hangs);
    world.succeed();
}

#[test]
fn a_task_behind_other_jobs_says_so_and_moves_to_a_free_worker() {
    let mut world = World::new(0, 3, staged(2));
    (0..3).for_each(|victim| world.inflict(victim, Fault::Busy));
    world.run_for(20);
    assert!(world.status().tasks[0].waits_for.as_ref().unwrap().contains("other jobs"));
    world.heal(2);
    world.succeed();
}

#[test]
fn a_broken_worker_does_not_use_up_the_retries() {
    let mut world = World::new(0, 2, staged(8));
    world.inflict(1, Fault::Fails);
    world.succeed();

    let mut world = World::new(0, 1, staged(1));
    world.inflict(0, Fault::Fails);
    assert_eq!(world.finish().log.len(), 4);
}

#[test]
fn a_job_goes_on_without_the_second_copies_that_a_full_disk_refuses() {
    for seed in seeds(20) {
        let mut world = World::new(seed, 2, staged(4));
        world.inflict(1, Fault::DiskFull);
        assert_eq!(world.succeed().result.unwrap().holders, [node(0)].into());
    }
}

#[test]
fn two_of_seven_that_lie_together_are_outvoted_and_named() {
    for seed in seeds(40) {
        let mut job = staged(3);
        job.agree = 3;
        let mut world = World::new(seed, 7, job);
        world.inflict(5, Fault::Lies);
        world.inflict(6, Fault::Lies);
        world.run_through(Phase::Copy);
        world.run_for(seed % 20);
        world.inflict((seed % 5) as usize, Fault::Killed);
        let outvoted = world.succeed().outvoted;
        assert!(outvoted.keys().eq(&world.reported_lies), "{outvoted:?}");
    }
}

#[test]
fn a_failed_check_verifies_all_tasks_even_those_accepted_before() {
    let mut caught = 0;
    for seed in 0..20 {
        let mut job = staged(8);
        job.check_percent = 30;
        let mut world = World::new(seed, 4, job);
        world.inflict(3, Fault::Lies);
        if world.finish().promise.unwrap().contains("found a difference") {
            assert!(world.succeed().outvoted.into_keys().eq([node(3)]));
            caught += 1;
        }
    }
    assert!(caught > 0);
}

#[test]
fn a_random_map_cannot_be_verified() {
    for workers in [2, 20] {
        let mut job = staged(1);
        job.agree = 2;
        let mut world = World::new(0, workers, job);
        world.are_maps_random = true;
        assert!(failure(&world.finish()).contains("no 2 nodes agree"));
        assert!(world.maps_run <= 3);
    }
}

#[test]
fn a_job_ends_with_its_signature() {
    let mut job = staged(1);
    job.timeout = std::time::Duration::from_secs(5);
    let mut world = World::new(0, 1, job);
    world.inflict(0, Fault::Hangs);
    let status = world.finish();
    assert_eq!(status.state, JobState::Failed);
    assert!(failure(&status).contains("timed out after 5s"));
}

#[test]
fn the_journal_keeps_its_format() {
    let draft = Draft::new(JobId([1; 6]), [node(0)].into());
    let signed = staged(1).sign_at(5, &draft, &SecretKey::from_bytes([99; 32]));
    let presences = [Presence::Works(2), Presence::Refuses("no".into()), Presence::Absent];
    let nodes = (0..).map(node).zip(presences).collect();
    let submission = Submission { signed, time: 5, asker: node(0), sharers: [].into(), nodes };
    let attempt = AttemptId { token: 3, number: 4 };
    let output = Output::from(Blob::new(BlobId::of(b"output"), 6));
    let outcomes = [
        Outcome::Done { output, stderr: "note".into() },
        Outcome::Failed(TaskError::new("exit 2")),
        Outcome::Unreachable(vec![node(1)]),
        Outcome::Interrupted,
    ];
    let mut entries = vec![
        Entry::Leads { node: node(0), token: 3 },
        Entry::Seen(node(1), Presence::Absent),
        Entry::Started { attempt, task: TaskId { phase: Phase::Map, index: 0 }, node: node(0) },
        Entry::Queued(attempt, true),
        Entry::LeftOut(node(2), "absent".into()),
    ];
    entries.extend(outcomes.map(|outcome| Entry::Reported { attempt, outcome, draw: 7 }));
    let ended = State::new(submission.clone()).unwrap().ended(9, End::failed(9, "why".into()));
    let journal = [
        Record::Submitted(Box::new(submission)),
        Record::Step { time: 8, entries },
        Record::Ended(Box::new(ended)),
    ];
    assert_eq!(&blake3::hash(&encode(&journal)).to_hex()[..16], "026c4151aeebab07");
}
