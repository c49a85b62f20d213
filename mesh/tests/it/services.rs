//! Services on real swarms.

use std::{
    collections::BTreeSet,
    future::IntoFuture as _,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};

use aether_mesh::{
    Call, CallFailed, Context, Failure, Hedge, Items, Node, ServeError, Service, TopicError,
    services::Code,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::support::{DEADLINE, all_know_all, builder, nodes, shutdown, soon, until};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Sum {
    of: Vec<u64>,
    by: String,
}

/// Returns a service that adds numbers and reports which node did.
fn adder(node: &Node) -> Service {
    let by = node.id().to_string();
    let add = move |call: Call<Vec<u64>>| {
        let by = by.clone();
        async move {
            if call.value.is_empty() {
                return Err(Failure::new(7, "nothing to add"));
            }
            Ok(Sum { of: vec![call.value.iter().sum()], by })
        }
    };
    Service::new().version("1.2.3").endpoint("add", add)
}

/// Waits until a node knows `count` live instances of a service.
async fn known(node: &Node, service: &str, count: usize) {
    until("the instances to be known", || async {
        let all = node.services().await.unwrap();
        let live =
            |each: &&aether_mesh::Announced| each.service == service && each.health == "serving";
        all.iter().filter(live).count() == count
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_finds_its_instance_and_comes_back_typed() {
    let nodes = nodes("services", 3).await;
    let _serving = nodes[0].serve("adder", adder(&nodes[0])).await.unwrap();
    let sum: Sum = nodes[2].client("adder").call("add", &vec![1, 2, 3]).await.unwrap();
    assert_eq!(sum, Sum { of: vec![6], by: nodes[0].id().to_string() });
    let announced = nodes[2].services().await.unwrap().remove(0);
    assert_eq!((announced.version.as_str(), announced.peer), ("1.2.3", nodes[0].id()));
    assert_eq!(announced.endpoints, ["add"]);
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_calls_itself_the_same_way() {
    let nodes = nodes("services of its own", 1).await;
    let _serving = nodes[0].serve("adder", adder(&nodes[0])).await.unwrap();
    let sum: Sum = nodes[0].client("adder").call("add", &vec![2, 2]).await.unwrap();
    assert_eq!(sum.of, [4]);
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_say_what_is_wrong() {
    let nodes = nodes("service errors", 2).await;
    let service = adder(&nodes[0])
        .endpoint("panic", |_: Call<()>| async {
            if true {
                panic!("the handler's own words")
            }
            Ok(())
        })
        .stream("count", |_: Call<()>, _: Items<()>| async { Ok(()) });
    let _serving = nodes[0].serve("adder", service).await.unwrap();
    let client = nodes[1].client("adder");
    let failed = client.call::<Sum>("add", &Vec::<u64>::new()).await.unwrap_err();
    assert_eq!(failed, CallFailed::Service(Failure::new(7, "nothing to add")));
    let refused = |failed: CallFailed| match failed {
        CallFailed::Refused(error) => error,
        other => panic!("{other}"),
    };
    let panicked = refused(client.call::<()>("panic", &()).await.unwrap_err());
    assert_eq!(
        (panicked.code, panicked.message.as_str()),
        (Code::Panicked, "the handler's own words")
    );
    let missing = refused(client.call::<()>("multiply", &()).await.unwrap_err());
    assert_eq!(missing.code, Code::NotFound);
    let unread = refused(client.call::<Sum>("add", &"not a list").await.unwrap_err());
    assert_eq!(unread.code, Code::Malformed);
    assert!(unread.message.starts_with("invalid type"), "{unread}");
    assert!(CallFailed::Refused(unread).is_unstarted());
    let a_stream = refused(client.call::<()>("count", &()).await.unwrap_err());
    assert_eq!(a_stream.code, Code::Malformed);
    let other = client.call::<String>("add", &vec![1]).await.unwrap_err();
    assert!(matches!(other, CallFailed::Decode { .. }), "{other}");
    let large = client.call::<Sum>("add", &vec![u64::MAX; 1 << 20]).await.unwrap_err();
    assert!(matches!(large, CallFailed::TooLarge { .. }), "{large}");
    assert!(large.is_unstarted() && !other.is_unstarted() && !failed.is_unstarted());
    let sum: Sum = client.call("add", &vec![1]).await.unwrap();
    assert_eq!(sum.of, [1], "what failed before is forgotten");
    let second = nodes[0].serve("adder", Service::new()).await.unwrap_err();
    assert_eq!(second, ServeError::Taken { name: "adder".into() });
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_waits_for_an_instance_no_longer_than_its_deadline() {
    let nodes = nodes("service to come", 2).await;
    let client = nodes[1].client("late");
    let short = client.call::<()>("add", &()).deadline(Duration::from_millis(50)).await;
    assert_eq!(short, Err(CallFailed::NoInstance { service: "late".into() }));
    let (caller, server) = (client.clone(), nodes[0].clone());
    let called = tokio::spawn(async move { caller.call::<Sum>("add", &vec![1]).await });
    until("the call to wait", || async { !called.is_finished() }).await;
    let _serving = server.serve("late", adder(&server)).await.unwrap();
    assert_eq!(called.await.unwrap().unwrap().of, [1]);
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_nobody_begins_fails_as_a_call_does() {
    let nodes = nodes("no stream", 1).await;
    let none = CallFailed::NoInstance { service: "nobody".into() };
    let client = nodes[0].client("nobody");
    let short = client.call::<()>("x", &()).deadline(Duration::from_millis(50)).items().await;
    let mut short = short.unwrap();
    assert_eq!(soon("the end", short.next()).await, Some(Err(none.clone())));
    let mut usual = client.call::<()>("x", &()).items().await.unwrap();
    assert_eq!(soon("the end", usual.next()).await, Some(Err(none)));
    assert_eq!(soon("nothing more", usual.next()).await, None);
    // A streaming call that is queued behind a busy handler fails in the same way.
    let busy = Service::new().concurrency(1).stream(
        "wait",
        |_: Call<()>, mut items: Items<()>| async move {
            items.send(&()).await?;
            std::future::pending().await
        },
    );
    let _serving = nodes[0].serve("busy", busy).await.unwrap();
    let client = nodes[0].client("busy");
    let mut first = client.call::<()>("wait", &()).items().await.unwrap();
    assert_eq!(soon("an item", first.next()).await, Some(Ok(())));
    let mut second = client.call::<()>("wait", &()).items().await.unwrap();
    let refused = soon("the end", second.next()).await;
    assert!(matches!(refused, Some(Err(CallFailed::Overloaded { .. }))), "{refused:?}");
    drop(first);
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_ends_though_its_node_only_stands_still() {
    let caller = builder("frozen").spawn().await.unwrap();
    let seeds = caller.addresses().await.unwrap();
    let (freeze, frozen) = std::sync::mpsc::channel::<()>();
    let (signal, serves) = tokio::sync::oneshot::channel();
    // Simulate a suspended machine, which closes no connections, by running its node on a thread
    // that can be blocked.
    let machine = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let node = builder("frozen").seeds(seeds).spawn().await.unwrap();
            let service =
                Service::new().stream("wait", |_: Call<()>, mut items: Items<()>| async move {
                    items.send(&()).await?;
                    std::future::pending().await
                });
            let serving = node.serve("sleeper", service).await.unwrap();
            signal.send(()).unwrap();
            while let Err(std::sync::mpsc::TryRecvError::Empty) = frozen.try_recv() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            // Block until the test has seen the call end.
            let _ = frozen.recv();
            drop(serving);
        });
    });
    serves.await.unwrap();
    let mut items = caller.client("sleeper").call::<()>("wait", &()).items().await.unwrap();
    assert_eq!(soon("an item", items.next()).await, Some(Ok(())));
    freeze.send(()).unwrap();
    assert_eq!(soon("the end", items.next()).await, Some(Err(CallFailed::Lost)));
    drop(freeze);
    machine.join().unwrap();
    caller.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn items_come_in_order_and_wait_for_their_reader() {
    const COUNT: u64 = 20_000;
    let nodes = nodes("service items", 2).await;
    let sent = Arc::new(AtomicU32::new(0));
    let counted = sent.clone();
    let count = move |call: Call<u64>, mut items: Items<(u64, Vec<u8>)>| {
        let sent = counted.clone();
        async move {
            for n in 0..call.value {
                items.send(&(n, vec![0; 100])).await?;
                sent.fetch_add(1, Ordering::Relaxed);
            }
            Err(Failure::new(1, "that was all"))
        }
    };
    let _serving = nodes[0].serve("counter", Service::new().stream("count", count)).await.unwrap();
    let client = nodes[1].client("counter");
    let mut items = client.call::<(u64, Vec<u8>)>("count", &COUNT).items().await.unwrap();
    assert_eq!(items.next().await.unwrap().unwrap().0, 0);
    // While the caller doesn't read, the handler can only send a bounded number of items.
    let mut before = 0;
    until("the handler to wait", || {
        let now = sent.load(Ordering::Relaxed);
        let rests = now > 0 && now == std::mem::replace(&mut before, now);
        async move {
            tokio::time::sleep(Duration::from_millis(200)).await;
            rests
        }
    })
    .await;
    assert!(u64::from(before) < COUNT / 2, "{before} items of {COUNT} were sent ahead");
    for n in 1..COUNT {
        assert_eq!(items.next().await.unwrap().unwrap().0, n);
    }
    let end = items.next().await.unwrap().unwrap_err();
    assert_eq!(end, CallFailed::Service(Failure::new(1, "that was all")));
    assert!(items.next().await.is_none());
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replies_that_end_unread_give_their_capacity_back() {
    let nodes = nodes("service unread", 2).await;
    let few = move |_: Call<()>, mut items: Items<u64>| async move {
        for n in 0..10 {
            items.send(&n).await?;
        }
        Ok(())
    };
    let _serving = nodes[0].serve("counter", Service::new().stream("few", few)).await.unwrap();
    let client = nodes[1].client("counter");
    // A session has quota for 64 streams, so three rounds of 40 must reuse it.
    for round in 0..3 {
        let mut unread = Vec::new();
        for _ in 0..40 {
            let mut items = client.call::<u64>("few", &()).items().await.unwrap();
            let first = items.next().await.unwrap();
            assert_eq!(first, Ok(0), "round {round}");
            unread.push(items);
        }
        until("all calls to end", || async {
            client.instances().await.unwrap().iter().all(|instance| instance.in_flight == 0)
        })
        .await;
    }
    shutdown(nodes).await;
}

/// Returns a service that never replies, and signals when its handler starts and is dropped.
fn silent() -> (Service, Arc<Notify>, Arc<Notify>) {
    struct NotifyOnDrop(Arc<Notify>);
    impl Drop for NotifyOnDrop {
        fn drop(&mut self) {
            self.0.notify_one();
        }
    }
    let (asked, dropped) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let (ask, drop) = (asked.clone(), dropped.clone());
    let wait = move |_: Call<()>| {
        let (asked, signal) = (ask.clone(), NotifyOnDrop(drop.clone()));
        async move {
            asked.notify_one();
            std::future::pending::<()>().await;
            std::mem::drop(signal);
            Ok(())
        }
    };
    (Service::new().endpoint("wait", wait), asked, dropped)
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_gives_up_stops_the_handler() {
    let nodes = nodes("service given up", 2).await;
    let (service, asked, dropped) = silent();
    let _serving = nodes[0].serve("silent", service).await.unwrap();
    let client = nodes[1].client("silent");
    let call = tokio::spawn(async move { client.call::<()>("wait", &()).await });
    soon("the handler to begin", asked.notified()).await;
    call.abort();
    soon("the handler to be dropped", dropped.notified()).await;
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadline_ends_a_call_at_both_ends() {
    let nodes = nodes("service deadline", 2).await;
    let (service, _, dropped) = silent();
    let _serving = nodes[0].serve("silent", service).await.unwrap();
    known(&nodes[1], "silent", 1).await;
    let call = nodes[1].client("silent").call::<()>("wait", &());
    // The call must reach its handler within the deadline.
    let failed = call.deadline(Duration::from_secs(3)).await.unwrap_err();
    assert_eq!(failed, CallFailed::DeadlineExceeded);
    assert!(!failed.is_unstarted());
    soon("the handler to be dropped", dropped.notified()).await;
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_handler_calls_ends_no_later_and_shares_the_trace() {
    let nodes = nodes("service hops", 3).await;
    let left = |_: Call<()>| async {
        let context = Context::current().unwrap();
        let left = context.deadline().saturating_duration_since(Instant::now());
        let trace = context.trace().unwrap();
        Ok((u64::try_from(left.as_millis()).unwrap(), trace.trace.to_vec(), trace.span.to_vec()))
    };
    let _last = nodes[0].serve("last", Service::new().endpoint("left", left)).await.unwrap();
    let client = nodes[1].client("last");
    let pass = move |call: Call<()>| {
        let client = client.clone();
        async move {
            let trace = call.context.trace().unwrap();
            let answer: (u64, Vec<u8>, Vec<u8>) = client.call("left", &()).await?;
            Ok((answer.0, answer.1 == trace.trace, answer.2 != trace.span))
        }
    };
    let _middle = nodes[1].serve("middle", Service::new().endpoint("pass", pass)).await.unwrap();
    let call = nodes[2].client("middle").call::<(u64, bool, bool)>("pass", &());
    let (left, same_trace, other_span) = call.deadline(Duration::from_secs(5)).await.unwrap();
    assert!(left <= 5000, "{left} ms were left, though the first caller gave 5000");
    assert!(same_trace && other_span);
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_of_a_busy_service_waits_or_hears_when_to_come_again() {
    let nodes = nodes("service overload", 2).await;
    let (service, asked, _) = silent();
    let _serving = nodes[0].serve("silent", service.concurrency(1)).await.unwrap();
    let client = nodes[1].client("silent");
    let first = client.clone();
    let call = tokio::spawn(async move { first.call::<()>("wait", &()).await });
    soon("the handler to begin", asked.notified()).await;
    let busy = |failed| matches!(failed, Err(CallFailed::Overloaded { .. }));
    let hasty = client.call::<()>("wait", &()).deadline(DEADLINE).fail_fast();
    assert!(busy(soon("the refusal", hasty.into_future()).await));
    // If the deadline passes while a refusal is on its way, the caller can't know of it.
    let mut failed = Err(CallFailed::DeadlineExceeded);
    for millis in [100, 100, 300, 1000, 3000] {
        if failed == Err(CallFailed::DeadlineExceeded) {
            failed = client.call::<()>("wait", &()).deadline(Duration::from_millis(millis)).await;
        }
    }
    assert!(busy(failed), "it never began");
    let patient = tokio::spawn(client.call::<()>("wait", &()).deadline(DEADLINE).into_future());
    call.abort();
    soon("the next one to begin", asked.notified()).await;
    patient.abort();
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_jobs_than_workers_are_all_done() {
    let nodes = nodes("service jobs", 4).await;
    let work = |call: Call<u64>| async move {
        tokio::time::sleep(Duration::from_millis(50)).await;
        Ok(call.value)
    };
    let mut serving = Vec::new();
    for node in &nodes[..2] {
        let service = Service::new().endpoint("work", work).concurrency(1);
        serving.push(node.serve("worker", service).await.unwrap());
    }
    known(&nodes[2], "worker", 2).await;
    known(&nodes[3], "worker", 2).await;
    // Two busy clients share the workers.
    let jobs = (0..40).map(|n| {
        let call = nodes[2 + n % 2].client("worker").call::<u64>("work", &n);
        call.deadline(DEADLINE).into_future()
    });
    let done = soon("the jobs", futures::future::join_all(jobs)).await;
    assert!(done.iter().all(Result::is_ok), "{done:?}");
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_instance_answers_and_an_owner_is_the_same_for_all() {
    let nodes = nodes("service groups", 4).await;
    let mut serving = Vec::new();
    for node in &nodes[..3] {
        serving.push(node.serve("adder", adder(node)).await.unwrap());
    }
    known(&nodes[3], "adder", 3).await;
    known(&nodes[0], "adder", 3).await;
    let answers = nodes[3].client("adder").call::<Sum>("add", &vec![1]).every().await.unwrap();
    let by: BTreeSet<String> = answers.into_iter().map(|each| each.result.unwrap().by).collect();
    assert_eq!(by, nodes[..3].iter().map(|node| node.id().to_string()).collect());
    for node in &nodes[..3] {
        let call = nodes[3].client("adder").call::<Sum>("add", &vec![1]);
        assert_eq!(call.peer(&node.id()).await.unwrap().by, node.id().to_string());
    }
    let call = nodes[0].client("adder").call::<Sum>("add", &vec![1]);
    let why = call.peer(&nodes[3].id()).await.unwrap_err();
    assert!(matches!(why, CallFailed::NoInstance { .. }), "{why:?}");
    let mut owners = BTreeSet::new();
    for n in 0..20u32 {
        let mut by = BTreeSet::new();
        for node in [&nodes[0], &nodes[3]] {
            let call = node.client("adder").call::<Sum>("add", &vec![1]);
            by.insert(call.owner(n.to_be_bytes()).await.unwrap().by);
        }
        assert_eq!(by.len(), 1, "clients disagree on who owns key {n}");
        owners.append(&mut by);
    }
    assert_eq!(owners.len(), 3, "twenty keys should have three owners");
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotent_calls_outlive_the_instance_that_works_on_them() {
    let nodes = nodes("service lost", 3).await;
    all_know_all(&nodes).await;
    let (service, asked, _) = silent();
    let by = nodes[1].id().to_string();
    let answer = move |_: Call<()>| {
        let by = by.clone();
        async move { Ok(by) }
    };
    let _silent = nodes[0].serve("mixed", service).await.unwrap();
    let client = nodes[2].client("mixed");
    let call = tokio::spawn(async move {
        client.call::<String>("wait", &()).idempotent().deadline(Duration::from_secs(60)).await
    });
    soon("the silent one to be asked", asked.notified()).await;
    let _other = nodes[1].serve("mixed", Service::new().endpoint("wait", answer)).await.unwrap();
    known(&nodes[2], "mixed", 2).await;
    // A graceful shutdown doesn't wait long for the handler that never replies.
    nodes[0].shutdown().await;
    let answered = soon("the other one's answer", call).await.unwrap();
    assert_eq!(answered, Ok(nodes[1].id().to_string()));
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idempotent_call_waits_for_the_next_instance_when_the_only_one_leaves() {
    let nodes = nodes("service followed", 3).await;
    all_know_all(&nodes).await;
    let (service, asked, _) = silent();
    let _silent = nodes[0].serve("mixed", service).await.unwrap();
    let client = nodes[2].client("mixed");
    let call = tokio::spawn(async move {
        client.call::<String>("wait", &()).idempotent().deadline(Duration::from_secs(60)).await
    });
    soon("the silent one to be asked", asked.notified()).await;
    nodes[0].shutdown().await;
    known(&nodes[2], "mixed", 0).await;
    let answer = |_: Call<()>| async { Ok("here".to_owned()) };
    let _other = nodes[1].serve("mixed", Service::new().endpoint("wait", answer)).await.unwrap();
    assert_eq!(soon("the next one's answer", call).await.unwrap(), Ok("here".to_owned()));
    shutdown(nodes).await;
}

/// Returns a service that signals when it is called, and replies on demand.
fn waiting() -> (Service, Arc<Notify>, Arc<Notify>) {
    let (asked, go) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let (begun, wait) = (asked.clone(), go.clone());
    let handler = move |_: Call<()>| {
        let (begun, wait) = (begun.clone(), wait.clone());
        async move {
            begun.notify_one();
            wait.notified().await;
            Ok("done".to_owned())
        }
    };
    (Service::new().endpoint("wait", handler), asked, go)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_service_finishes_what_it_has() {
    let nodes = nodes("service drained", 2).await;
    let (service, asked, go) = waiting();
    let serving = nodes[0].serve("drained", service).await.unwrap();
    let client = nodes[1].client("drained");
    let first = client.clone();
    let call = tokio::spawn(async move { first.call::<String>("wait", &()).await });
    soon("the handler to begin", asked.notified()).await;
    let draining = tokio::spawn(serving.drain());
    known(&nodes[1], "drained", 0).await;
    let refused = client.call::<String>("wait", &()).deadline(Duration::from_millis(100)).await;
    assert!(refused.is_err());
    assert!(!draining.is_finished());
    go.notify_one();
    assert_eq!(call.await.unwrap().unwrap(), "done");
    soon("the drain", draining).await.unwrap();
    assert!(nodes[0].services().await.unwrap().is_empty());
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_reply_arrives_though_its_node_stops() {
    for listen in ["/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/udp/0/quic-v1"] {
        let start = || builder("service stopping").listen([listen]);
        let server = start().spawn().await.unwrap();
        let caller = start().seeds(server.addresses().await.unwrap()).spawn().await.unwrap();
        let stopping = server.clone();
        let handler = move |_: Call<()>| {
            let node = stopping.clone();
            tokio::spawn(async move { node.shutdown().await });
            async { Ok("x".repeat(1_000_000)) }
        };
        let _serving = server.serve("last", Service::new().endpoint("ask", handler)).await.unwrap();
        let client = caller.client("last");
        let reply = client.call::<String>("ask", &()).deadline(Duration::from_secs(60)).await;
        assert_eq!(reply.map(|reply| reply.len()), Ok(1_000_000), "{listen}");
        shutdown(vec![server, caller]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_is_dropped_finishes_what_it_has_too() {
    let nodes = nodes("service dropped", 2).await;
    let (service, asked, go) = waiting();
    let serving = nodes[0].serve("dropped", service).await.unwrap();
    let client = nodes[1].client("dropped");
    let call = tokio::spawn(async move { client.call::<String>("wait", &()).await });
    soon("the handler to begin", asked.notified()).await;
    drop(serving);
    known(&nodes[1], "dropped", 0).await;
    go.notify_one();
    assert_eq!(call.await.unwrap().unwrap(), "done");
    until("the instance to be gone", || async { nodes[1].services().await.unwrap().is_empty() })
        .await;
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_dropped_or_unhealthy_gets_no_calls() {
    let nodes = nodes("service ended", 2).await;
    let serving = nodes[0].serve("adder", adder(&nodes[0])).await.unwrap();
    known(&nodes[1], "adder", 1).await;
    serving.set_healthy(false).await.unwrap();
    known(&nodes[1], "adder", 0).await;
    serving.set_healthy(true).await.unwrap();
    known(&nodes[1], "adder", 1).await;
    drop(serving);
    until("the instance to be gone", || async { nodes[1].services().await.unwrap().is_empty() })
        .await;
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_joiner_learns_from_its_neighbours() {
    let mut nodes = nodes("service learnt", 2).await;
    let _serving = nodes[0].serve("adder", adder(&nodes[0])).await.unwrap();
    known(&nodes[1], "adder", 1).await;
    let seeds = nodes[1].addresses().await.unwrap();
    let late = builder("service learnt").seeds(seeds).spawn().await.unwrap();
    let sum: Sum = late.client("adder").call("add", &vec![5, 5]).await.unwrap();
    assert_eq!(sum.of, [10]);
    nodes.push(late);
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_requests_and_replies_pass_beside_small_ones() {
    let nodes = nodes("service sizes", 2).await;
    let echo = |call: Call<ciborium::Value>| async move { Ok(call.value) };
    let _serving = nodes[0].serve("echo", Service::new().endpoint("echo", echo)).await.unwrap();
    let client = nodes[1].client("echo");
    let calls = (0..40usize).map(|n| {
        let client = client.clone();
        async move {
            let len = if n % 4 == 0 { 1_000_000 } else { n };
            let value = ciborium::Value::Bytes(vec![n as u8; len]);
            // This much data may keep the node from answering liveness probes. It then briefly
            // drops out of the instance list, and calls wait.
            let call = client.call::<ciborium::Value>("echo", &value);
            let hedged = call.idempotent().hedge(Hedge::After(Duration::from_secs(30)));
            let echoed = hedged.deadline(Duration::from_secs(60)).await;
            echoed.map(|echoed| echoed == value)
        }
    });
    for echoed in futures::future::join_all(calls).await {
        assert_eq!(echoed, Ok(true));
    }
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_nodes_own_topic_is_not_for_programs() {
    let nodes = nodes("service topic", 1).await;
    let refused = nodes[0].topic::<()>("aether/services").await.unwrap_err();
    assert_eq!(refused, TopicError::Reserved);
    assert!(nodes[0].topics_joined().await.unwrap().is_empty());
    shutdown(nodes).await;
}
