//! Runs random request histories through three edges, and checks that a single edge could have
//! behaved the same way.
//!
//! Each history has its own URL, and many run at once, while an edge may freeze or restart.
//! `AETHER_HISTORIES` sets the number of histories, and `AETHER_SEED` the seed of the first.

#![expect(clippy::disallowed_methods, reason = "real edges take real time")]

mod cluster;
mod origin;
mod plan;

use std::time::{Duration, Instant};

use futures::future::join_all;
use http::Request;
use http_body_util::BodyExt as _;
use tokio::time::{sleep, timeout};

use self::{
    cluster::{Cluster, Fault},
    origin::{Origin, content},
    plan::{Action, Plan, Trouble, Visit},
};

/// The number of histories that run concurrently during one fault.
const ROUND: u64 = 100;

/// The result of a client's request.
#[derive(Debug)]
enum Got {
    Left,
    Failed(String),
    /// The version of the page, and the request for which the origin generated the response.
    Page {
        version: u64,
        made_for: usize,
    },
    /// The page version that the client's write created.
    Saved(u64),
}

#[derive(Debug)]
struct Outcome {
    began: Instant,
    ended: Instant,
    got: Got,
}

async fn visit(cluster: &Cluster, plan: &Plan, number: usize, visit: &Visit) -> Outcome {
    sleep(visit.after).await;
    let mut request = Request::get(format!("/{}", plan.seed)).header("x-visit", number);
    match &visit.action {
        Action::Write => request = request.method("PUT"),
        Action::Range(part) => {
            request = request.header("range", format!("bytes={}-{}", part.start, part.end - 1));
        }
        Action::Read | Action::Leave(_) => {}
    }
    let patience =
        if let Action::Leave(after) = visit.action { after } else { Duration::from_secs(90) };
    let action = visit.action.clone();
    let len = plan.len;
    let began = Instant::now();
    let asking = cluster.ask(visit.edge, request, async move |response| {
        let read = async {
            let (head, body) = response.await.into_parts();
            let body = body.collect().await.map_err(|error| error.to_string())?.to_bytes();
            let number = |name| head.headers[name].to_str().unwrap().parse::<u64>().unwrap();
            let part = match (head.status.as_u16(), &action) {
                (204, Action::Write) => return Ok(Got::Saved(number("x-version"))),
                (200, _) => 0..len,
                (206, Action::Range(part)) => part.clone(),
                (status, _) => return Err(format!("status {status}")),
            };
            assert!(body == content(number("x-version"), part), "wrong bytes");
            Ok(Got::Page { version: number("x-version"), made_for: number("x-visit") as usize })
        };
        timeout(patience, read).await.map_or(Got::Left, |got| got.unwrap_or_else(Got::Failed))
    });
    let got = asking.await.unwrap_or_else(|| Got::Failed("the edge is down".to_owned()));
    Outcome { began, ended: Instant::now(), got }
}

/// Returns the latest page version whose write was acknowledged before `by`, at an edge that
/// satisfies `at`.
fn acknowledged(plan: &Plan, outcomes: &[Outcome], by: Instant, at: impl Fn(usize) -> bool) -> u64 {
    let saved = plan.visits.iter().zip(outcomes).filter_map(|(visit, outcome)| match outcome.got {
        Got::Saved(version) if outcome.ended < by && at(visit.edge) => Some(version),
        _ => None,
    });
    saved.max().unwrap_or(0)
}

/// Returns the violations: outcomes that a single edge could not have produced. `faulty` says which
/// edges were frozen, down or partitioned at some time.
fn judge(plan: &Plan, outcomes: &[Outcome], asked: &[usize], faulty: [bool; 3]) -> Vec<String> {
    let mut wrong = Vec::new();
    let has_fault = faulty.contains(&true);
    let has_write = plan.visits.iter().any(|visit| visit.action == Action::Write);
    for (number, (visit, outcome)) in plan.visits.iter().zip(outcomes).enumerate() {
        let mut check = |holds: bool, what| {
            wrong.extend((!holds).then(|| format!("visit {number} {what}: {:?}", outcome.got)));
        };
        check(asked.iter().filter(|it| **it == number).count() <= 1, "reached the origin twice");
        match outcome.got {
            Got::Left => check(matches!(visit.action, Action::Leave(_)), "never ended"),
            Got::Failed(ref why) => {
                let has_failed = matches!(plan.trouble, Trouble::Breaks | Trouble::Fails);
                // A body may be cut short if it came from an edge that died, or if its file
                // changed.
                let may_break = plan.is_storable() && (has_fault || plan.is_large() && has_write);
                let is_excused = may_break && !why.starts_with("status");
                check(has_failed || faulty[visit.edge] || is_excused, "failed");
            }
            Got::Page { version, made_for } => {
                check(made_for == number || !plan.is_private(), "got another's response");
                let known = acknowledged(plan, outcomes, outcome.began, |edge| !faulty[edge]);
                check(version >= known || faulty[visit.edge], "got what a write had replaced");
            }
            Got::Saved(_) => {}
        }
    }
    let is_plain = plan.visits.iter().all(|visit| visit.action == Action::Read)
        && matches!(plan.trouble, Trouble::None | Trouble::Pauses | Trouble::Stalls);
    if is_plain && plan.is_storable() && !plan.is_large() && !has_fault && asked.len() != 1 {
        wrong.push(format!("the origin was asked for the visits {asked:?}"));
    }
    wrong
}

/// Checks that no edge serves an overwritten version once the faults have healed.
async fn judge_afterwards(cluster: &Cluster, plan: &Plan, outcomes: &[Outcome]) -> Vec<String> {
    let known = acknowledged(plan, outcomes, Instant::now(), |_| true);
    let reads = (0..3).filter(|_| known > 0 && plan.is_storable()).map(async |edge| {
        let read = Visit { edge, after: Duration::ZERO, action: Action::Read };
        match visit(cluster, plan, 100 + edge, &read).await.got {
            Got::Page { version, .. } if version < known => {
                Some(format!("edge {edge} keeps {version}"))
            }
            _ => None,
        }
    });
    join_all(reads).await.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_edges_do_nothing_that_one_would_not() {
    let number = |name, usual| std::env::var(name).map_or(usual, |text| text.parse().unwrap());
    let first = number("AETHER_SEED", 0);
    let count = number("AETHER_HISTORIES", 3 * ROUND);
    let origin = Origin::start().await;
    let cluster = Cluster::start(&origin.url).await;
    let mut wrong = Vec::new();
    for round in first / ROUND..(first + count).div_ceil(ROUND) {
        let edge = (round / 3 % 3) as usize;
        let fault = [Fault::None, Fault::Freeze(edge), Fault::Restart(edge)][(round % 3) as usize];
        let plans: Vec<Plan> = (round * ROUND..(round + 1) * ROUND).map(Plan::new).collect();
        let histories = join_all(plans.iter().map(|plan| {
            join_all(plan.visits.iter().enumerate().map(|(n, it)| visit(&cluster, plan, n, it)))
        }));
        let (outcomes, faulty) = cluster.under(fault, histories).await;
        let judged = plans.iter().zip(&outcomes).map(async |(plan, outcomes)| {
            let mut wrong = judge(plan, outcomes, &origin.asked(plan.seed), faulty);
            wrong.extend(judge_afterwards(&cluster, plan, outcomes).await);
            (!wrong.is_empty()).then(|| format!("{fault:?}, {plan:?}: {wrong:?}"))
        });
        wrong.extend(join_all(judged).await.into_iter().flatten());
        println!("round {round}: {fault:?}, faulty {faulty:?}, {} wrong so far", wrong.len());
    }
    cluster.stop().await;
    assert!(wrong.is_empty(), "{} histories: {:#?}", wrong.len(), &wrong[..wrong.len().min(8)]);
}
