//! Balancer simulation: one client, and servers that are slow, broken, overloaded or churning.

mod cluster;

use std::time::Duration;

use aether_mesh::proto::service::balancer::{BreakerState, BudgetConfig, Config, OwnerKey, Target};
use aether_sim::{Run, Runner};

use self::cluster::{Behavior, Cluster, Load, Server, id};

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns a workload of idempotent calls to any instance, each with a one-second deadline.
fn load(per_second: u64) -> Load {
    Load {
        gap: Duration::from_micros(1_000_000 / per_second),
        time: ms(1000),
        idempotent: 1.0,
        hedged: 0.0,
        cancelled: 0.0,
        patient: 0.0,
        targets: vec![Target::Any],
    }
}

fn runner(test: &str) -> Runner {
    Runner::new(env!("CARGO_PKG_NAME"), test).seeds_up_to(10)
}

#[test]
fn a_slow_instance_gets_less_than_a_tenth() {
    runner("a_slow_instance_gets_less_than_a_tenth").sometimes(&["slow one tried"]).run(
        |mut run: Run| {
            let pace = run.draw.duration(ms(2)..=ms(20));
            let per_second = run.draw.number(5..=500);
            let mut servers = vec![Server::new(pace); 4];
            let slow = run.draw.below(4);
            servers[slow].latency = pace * 10;
            let load = Load { hedged: run.draw.fraction() / 10.0, ..load(per_second) };
            let mut cluster = Cluster::new(&run, Config::default(), servers, load);
            cluster.advance(Duration::from_secs(3000 / per_second + 1));
            let (got, all) = (cluster.servers[slow].attempts, cluster.attempts);
            cluster.sometimes.add("slow one tried", got as u64);
            assert!(got * 10 < all, "{got} of {all} at {per_second} a second of {pace:?}");
            cluster.finish()
        },
    );
}

#[test]
fn a_breaker_opens_and_closes_by_itself() {
    let demanded = ["breaker opened", "breaker half-opened", "breaker closed", "retried"];
    runner("a_breaker_opens_and_closes_by_itself").sometimes(&demanded).run(|mut run: Run| {
        let behaviors = [Behavior::Refuses, Behavior::Breaks, Behavior::Silent];
        let behavior = *run.draw.pick(&behaviors).expect("three moods");
        let sick = run.draw.below(4);
        let pace = run.draw.duration(ms(2)..=ms(20));
        let load = load(run.draw.number(50..=200));
        let mut cluster = Cluster::new(&run, Config::default(), vec![Server::new(pace); 4], load);
        let share = |cluster: &mut Cluster, time| {
            let (got, all) = (cluster.servers[sick].attempts, cluster.attempts);
            cluster.advance(time);
            (cluster.servers[sick].attempts - got) as f64 / (cluster.attempts - all) as f64
        };
        let breaker = |cluster: &Cluster| {
            let view = cluster.balancer.instances().find(|view| view.instance == id(sick));
            view.expect("listed").breaker
        };
        share(&mut cluster, Duration::from_secs(10));
        cluster.servers[sick].behavior = behavior;
        let before = cluster.failed;
        share(&mut cluster, Duration::from_secs(5));
        // After its first timeouts, the balancer may avoid an unresponsive server so much that it
        // never fails enough calls to open its circuit breaker.
        let silent = behavior == Behavior::Silent;
        assert!(silent || breaker(&cluster) != BreakerState::Closed, "{behavior:?}");
        let broken = share(&mut cluster, Duration::from_secs(15));
        assert!(broken < 0.02, "{broken} of the calls went to the broken one");
        // Failed attempts are retried elsewhere. Calls only fail if they time out on an
        // unresponsive server.
        let failed = cluster.failed - before;
        assert!(failed <= if silent { 60 } else { 10 }, "{failed} failed of {behavior:?}");
        cluster.servers[sick].behavior = Behavior::Serves;
        // A breaker stays open for at most 30 seconds.
        share(&mut cluster, Duration::from_secs(31));
        assert_eq!(breaker(&cluster), BreakerState::Closed, "{behavior:?}");
        let healed = share(&mut cluster, Duration::from_secs(20));
        assert!(healed > 0.1, "{healed} of the calls go to the healed one");
        cluster.finish()
    });
}

#[test]
fn overload_brings_no_storm_of_retries() {
    let demanded = ["all overloaded", "budget empty", "retried"];
    runner("overload_brings_no_storm_of_retries").sometimes(&demanded).run(|mut run: Run| {
        let behaviors = [
            Behavior::Serves,
            Behavior::Flaky,
            Behavior::Flaky,
            Behavior::Flaky,
            Behavior::Refuses,
        ];
        let pace = run.draw.duration(ms(20)..=ms(100));
        let mut servers = vec![Server::new(pace); 6];
        for server in &mut servers {
            server.capacity = run.draw.below(40) + 1;
        }
        let load = Load { hedged: 0.2, ..load(run.draw.number(200..=1000)) };
        let budget = BudgetConfig::default();
        let config = Config { budget: budget.clone(), ..Config::default() };
        let mut cluster = Cluster::new(&run, config, servers, load);
        let mut seconds = budget.memory.as_secs_f64();
        for _ in 0..10 {
            cluster.advance(Duration::from_secs(2));
            seconds += 2.0;
            let calls = cluster.calls as f64;
            let most = calls * (1.0 + budget.fraction) + seconds * budget.min_per_second;
            assert!(
                cluster.attempts as f64 <= most,
                "{} attempts, {most} allowed",
                cluster.attempts
            );
            for server in &mut cluster.servers {
                server.behavior = *cluster.draw.pick(&behaviors).expect("moods");
            }
        }
        cluster.finish()
    });
}

/// Calls arrive at twice the capacity, then pause for equally long.
#[test]
fn who_waits_for_a_free_handler_gets_one() {
    runner("who_waits_for_a_free_handler_gets_one").run(|mut run: Run| {
        let pace = run.draw.duration(ms(5)..=ms(500));
        let mut servers = vec![Server::new(pace); run.draw.below(4) + 1];
        let mut capacity = 0;
        for server in &mut servers {
            server.capacity = run.draw.below(8) + 1;
            capacity += server.capacity;
        }
        let gap = pace / u32::try_from(capacity * 2).expect("it is small");
        let load = Load { gap, time: pace * 200, patient: 1.0, idempotent: 0.0, ..load(1) };
        let mut cluster = Cluster::new(&run, Config::default(), servers, load);
        for _ in 0..5 {
            cluster.load.gap = gap;
            cluster.advance(pace * 10);
            cluster.load.gap = pace * 15;
            cluster.advance(pace * 15);
        }
        let (calls, attempts) = (cluster.calls, cluster.attempts);
        assert!(attempts < calls * 4, "{attempts} attempts of {calls} calls");
        cluster.load.gap = pace * 1000;
        cluster.advance(pace * 200);
        assert_eq!(cluster.failed, 0, "of {calls}");
        cluster.finish()
    });
}

#[test]
fn each_call_ends_once_and_in_time() {
    let demanded = [
        "all overloaded",
        "answered",
        "breaker closed",
        "breaker half-opened",
        "breaker opened",
        "budget empty",
        "busy",
        "cancelled",
        "completed",
        "deadline exceeded",
        "failed",
        "hedged",
        "instances left out",
        "no instance",
        "one of every instance answered",
        "retried",
        "unavailable",
    ];
    runner("each_call_ends_once_and_in_time")
        .seeds_up_to(30)
        .regressions(&[137])
        .sometimes(&demanded)
        .run(|mut run: Run| {
            let count = run.draw.below(8) + 1;
            let servers =
                (0..count).map(|_| Server::new(run.draw.duration(ms(1)..=ms(100)))).collect();
            let keys = (0..4u8).map(|key| Target::Owner(OwnerKey::new(&[key])));
            let named = Target::Peer(id(0).peer);
            let others = [Target::Any, Target::Any, Target::Any, Target::Every, named];
            let load = Load {
                time: run.draw.duration(ms(10)..=ms(2000)),
                idempotent: 0.5,
                hedged: 0.3,
                cancelled: 0.1,
                patient: 0.5,
                targets: keys.chain(others).collect(),
                ..load(run.draw.number(20..=500))
            };
            let max_calls = run.draw.below(200) + 6;
            let config = Config { max_calls, max_instances: 6, ..Config::default() };
            let mut cluster = Cluster::new(&run, config, servers, load);
            for _ in 0..60 {
                let time = cluster.draw.duration(ms(1)..=ms(1000));
                cluster.advance(time);
                disturb(&mut cluster);
            }
            cluster.finish()
        });
}

/// Changes the behavior of one server, or of all.
fn disturb(cluster: &mut Cluster) {
    let behaviors =
        [Behavior::Serves, Behavior::Serves, Behavior::Refuses, Behavior::Breaks, Behavior::Silent];
    let behavior = *cluster.draw.pick(&behaviors).expect("moods");
    let one = cluster.draw.below(cluster.servers.len());
    match cluster.draw.below(6) {
        0 => cluster.servers[one].listed ^= true,
        1 => cluster.servers[one].draining ^= true,
        2 => cluster.servers[one].capacity = cluster.draw.below(4) + 1,
        3 => cluster.servers.iter_mut().for_each(|server| server.behavior = behavior),
        4 => cluster.servers[one].latency = cluster.draw.duration(ms(1)..=ms(200)),
        _ => cluster.servers[one].behavior = behavior,
    }
    cluster.list();
}
