//! Workers run a service alongside the nodes, one of them ten times slower, and all nodes call it.
//! Midway, one worker is killed with SIGKILL and a new one starts. Every call is idempotent, so
//! none may fail.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use futures::future::try_join_all;

use crate::{
    api::{Api, CallError},
    lab::{Lab, now},
    report::{float, percentile},
    workers::Workers,
};

const STAGE: &str = "serve";

/// The name of the workers' service.
pub(super) const SERVICE: &str = "primes";

/// The response delay of a normal worker and of the slow one, in milliseconds.
const DELAYS: (u64, u64) = (50, 500);

/// The number of calls in flight per node.
const DEPTH: usize = 4;

/// The number of calls in each of the three phases: healthy, one worker killed, one added.
const CALLS: usize = 1000;

/// The deadline for each call. All nodes detect a worker's death long before it.
const DEADLINE: Duration = Duration::from_secs(60);

/// The results of a phase's calls.
#[derive(Debug, Default)]
struct Outcome {
    times: Vec<Duration>,
    by: BTreeMap<String, usize>,
    failed: Vec<String>,
    wrong: usize,
}

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let mut workers = Workers::new(&lab.cluster)?;
    for (name, slow) in [("w0", DELAYS.0), ("w1", DELAYS.0), ("w2", DELAYS.0), ("slow", DELAYS.1)] {
        workers.start(&lab.cluster, name, slow)?;
    }
    let started = now();
    wait_for_instances(lab, 4).await?;
    lab.report.time(STAGE, "four workers known to all", started.elapsed());

    let healthy = call_all(lab, 0, async { Ok(()) }).await?;
    report(lab, "all well", &healthy);
    // On a busy machine no worker is fast, but the slow one is still the slowest.
    let by = |worker: &str| healthy.by.get(worker).copied().unwrap_or(0);
    let slow = by("slow");
    let is_spared = ["w0", "w1", "w2"].into_iter().all(|worker| slow < by(worker));
    lab.report.check(STAGE, "calls to the slow worker", float(slow), "", is_spared);

    let killed = call_all(lab, CALLS, async { Ok(workers.kill("w0")?) }).await?;
    report(lab, "a worker killed", &killed);

    workers.start(&lab.cluster, "w3", DELAYS.0)?;
    wait_for_instances(lab, 4).await?;
    let again = call_all(lab, 2 * CALLS, async { Ok(()) }).await?;
    report(lab, "another worker there", &again);
    let new = again.by.get("w3").copied().unwrap_or(0);
    lab.report.check(STAGE, "calls to the new worker", float(new), "", new > 0);
    let dead = again.by.get("w0").copied().unwrap_or(0);
    lab.report.none(STAGE, "answers of the dead worker", dead);
    workers.stop()?;
    Ok(())
}

/// Waits until every node knows exactly `count` serving instances.
pub(super) async fn wait_for_instances(lab: &mut Lab, count: usize) -> Result<()> {
    let (started, timeout) = (now(), lab.timeout());
    loop {
        let mut known = Vec::new();
        for node in lab.cluster.nodes() {
            known.push(node.api()?.serving(SERVICE).await?);
        }
        if known.iter().all(|known| *known == count) {
            return Ok(());
        }
        if started.elapsed() > timeout {
            bail!("expected {count} workers on each node after {timeout:?}, got {known:?}");
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Makes calls through all nodes, and runs `event` after a third of them.
async fn call_all(
    lab: &Lab,
    first: usize,
    event: impl Future<Output = Result<()>>,
) -> Result<Outcome> {
    let callers = lab.nodes() * DEPTH;
    let (third, reached) = tokio::sync::oneshot::channel();
    let state = std::cell::RefCell::new((first, Some(third), Outcome::default()));
    let apis: Vec<&Api> =
        lab.cluster.nodes().iter().map(|node| node.api()).collect::<Result<_>>()?;
    let call = async |api: &Api| -> Result<()> {
        loop {
            let number = {
                let mut state = state.borrow_mut();
                if state.0 >= first + CALLS {
                    return Ok(());
                }
                state.0 += 1;
                if state.0 == first + CALLS / 3
                    && let Some(third) = state.1.take()
                {
                    let _ = third.send(());
                }
                state.0
            };
            let started: Instant = now();
            let answer = api.call(SERVICE, "count", number, DEADLINE).await;
            let outcome = &mut state.borrow_mut().2;
            outcome.times.push(started.elapsed());
            match answer {
                Ok(answer) => {
                    outcome.wrong += usize::from(answer.primes != primes_below(number));
                    *outcome.by.entry(answer.by).or_default() += 1;
                }
                Err(CallError(error)) => outcome.failed.push(error),
            }
        }
    };
    let calls = try_join_all((0..callers).map(|caller| call(apis[caller % apis.len()])));
    let event = async {
        let _ = reached.await;
        event.await
    };
    tokio::try_join!(calls, event)?;
    Ok(state.into_inner().2)
}

fn report(lab: &mut Lab, part: &str, outcome: &Outcome) {
    let report = &mut lab.report;
    let answered: usize = outcome.by.values().sum();
    report.check(STAGE, &format!("answers, {part}"), float(answered), "", answered == CALLS);
    report.none(STAGE, &format!("failed calls, {part}"), outcome.failed.len());
    report.none(STAGE, &format!("wrong answers, {part}"), outcome.wrong);
    for percent in [50, 99] {
        let millis = percentile(&outcome.times, percent).as_secs_f64() * 1000.0;
        report.measure(STAGE, &format!("call p{percent}, {part}"), millis, "ms");
    }
    let longest = outcome.times.iter().max().copied().unwrap_or_default();
    let in_time = longest < DEADLINE;
    let metric = format!("longest call, {part}");
    report.check(STAGE, &metric, longest.as_secs_f64(), "s", in_time);
    for error in outcome.failed.iter().take(3) {
        println!("  {error}");
    }
}

/// Computes a worker's expected reply.
fn primes_below(number: usize) -> u64 {
    let is_prime = |n: &usize| (2..).take_while(|d| d * d <= *n).all(|d| !n.is_multiple_of(d));
    (2..number).filter(is_prime).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn primes_are_counted() {
        assert_eq!([0, 2, 3, 10, 100, 1000].map(primes_below), [0, 0, 1, 4, 25, 168]);
    }
}
