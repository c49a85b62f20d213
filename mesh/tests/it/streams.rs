//! Named streams.

use std::time::Duration;

use aether_mesh::{AcceptError, Incoming, MAX_STREAM_NAME, Node, OpenError, PeerId, Stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::{all_know_all, builder, nodes, shutdown, soon, until};

/// Echoes each inbound stream until the peer closes it.
fn echo(mut incoming: Incoming) {
    tokio::spawn(async move {
        while let Some(stream) = incoming.next().await {
            tokio::spawn(async move {
                let (mut read, mut write) = tokio::io::split(stream);
                let _ = tokio::io::copy(&mut read, &mut write).await;
                let _ = write.shutdown().await;
            });
        }
    });
}

async fn ask(mut stream: Stream, question: &[u8]) -> Vec<u8> {
    stream.write_all(question).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.unwrap();
    answer
}

async fn pair(mesh: &str) -> (Node, Node) {
    let mut nodes = nodes(mesh, 2).await;
    let second = nodes.pop().unwrap();
    (nodes.pop().unwrap(), second)
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_go_both_ways_and_each_direction_ends_by_itself() {
    let (first, second) = pair("streams").await;
    let mut incoming = first.accept_streams("talk").await.unwrap();
    let mut opened = soon("a stream", second.open_stream(first.id(), "talk")).await.unwrap();
    opened.write_all(b"question").await.unwrap();
    opened.shutdown().await.unwrap();
    let mut taken = soon("the other end", incoming.next()).await.unwrap();
    assert_eq!((taken.peer(), taken.name()), (second.id(), "talk"));
    assert_eq!((opened.peer(), opened.name()), (first.id(), "talk"));
    let mut heard = String::new();
    taken.read_to_string(&mut heard).await.unwrap();
    taken.write_all(format!("answer to a {heard}").as_bytes()).await.unwrap();
    taken.shutdown().await.unwrap();
    heard.clear();
    opened.read_to_string(&mut heard).await.unwrap();
    assert_eq!(heard, "answer to a question");
    shutdown(vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hundred_at_once_are_all_taken() {
    let (first, second) = pair("streams at once").await;
    echo(first.accept_streams("echo").await.unwrap());
    let asked = (0..100u32).map(|n| {
        let (second, first) = (second.clone(), first.id());
        tokio::spawn(async move {
            let question = vec![n as u8; 1000 * n as usize];
            let stream = second.open_stream(first, "echo").await.unwrap();
            assert_eq!(ask(stream, &question).await, question);
        })
    });
    for asked in asked.collect::<Vec<_>>() {
        soon("an answer", asked).await.unwrap();
    }
    shutdown(vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_writer_waits_for_a_reader_that_does_not_read() {
    let (first, second) = pair("streams wait").await;
    let mut incoming = first.accept_streams("slow").await.unwrap();
    let mut opened = second.open_stream(first.id(), "slow").await.unwrap();
    // Far more than all buffers between the two.
    let size = 64 * 1024 * 1024;
    let writing = tokio::spawn(async move {
        let chunk = vec![7; 1024 * 1024];
        for _ in 0..size / chunk.len() {
            opened.write_all(&chunk).await.unwrap();
        }
        opened.shutdown().await.unwrap();
    });
    let mut taken = soon("the other end", incoming.next()).await.unwrap();
    taken.read_exact(&mut [0; 1]).await.unwrap();
    assert!(!writing.is_finished(), "64 MiB are on the way and nobody reads");
    let mut rest = Vec::new();
    soon("all of it", taken.read_to_end(&mut rest)).await.unwrap();
    assert_eq!(rest.len() + 1, size);
    soon("the writer", writing).await.unwrap();
    shutdown(vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_waits_for_the_address_of_a_peer_that_is_only_known_by_name() {
    let first = builder("by name").spawn().await.unwrap();
    let second = builder("by name").spawn().await.unwrap();
    let mut incoming = first.accept_streams("talk").await.unwrap();
    let opening = second.open_stream(first.id(), "talk");
    let telling = async {
        // Let the dial without an address fail. If it hasn't yet, the stream still opens.
        tokio::time::sleep(Duration::from_millis(20)).await;
        for address in first.addresses().await.unwrap() {
            second.dial(address).await.unwrap();
        }
    };
    let (opened, ()) = soon("a stream", async { tokio::join!(opening, telling) }).await;
    assert_eq!(opened.unwrap().peer(), first.id());
    assert_eq!(soon("its end", incoming.next()).await.unwrap().peer(), second.id());
    shutdown(vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_can_not_be_opened_says_why() {
    let (first, second) = pair("streams not").await;
    let refused = second.open_stream(first.id(), "nothing").await.unwrap_err();
    let expected = OpenError::NotTaken { peer: first.id(), name: "nothing".into() };
    assert_eq!(refused, expected);
    let nobody = PeerId::random();
    let refused = soon("a refusal", second.open_stream(nobody, "talk")).await.unwrap_err();
    assert!(matches!(refused, OpenError::Unreachable { peer, .. } if peer == nobody), "{refused}");
    let refused = second.open_stream(second.id(), "talk").await.unwrap_err();
    assert!(matches!(refused, OpenError::Unreachable { .. }), "{refused}");
    for name in [String::new(), "a b".into(), "ä".into(), "x".repeat(MAX_STREAM_NAME + 1)] {
        let refused = second.open_stream(first.id(), &name).await.unwrap_err();
        assert_eq!(refused, OpenError::Name { name: name.clone() });
        let refused = second.accept_streams(&name).await.unwrap_err();
        assert_eq!(refused, AcceptError::Name { name });
    }
    first.shutdown().await;
    let gone = soon("a refusal", second.open_stream(first.id(), "talk")).await.unwrap_err();
    assert!(matches!(gone, OpenError::Unreachable { .. }), "{gone}");
    second.shutdown().await;
    let closed = second.open_stream(first.id(), "talk").await.unwrap_err();
    assert!(matches!(closed, OpenError::Closed(_)), "{closed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_has_one_taker_and_is_free_when_it_goes() {
    let (first, second) = pair("streams taker").await;
    let incoming = first.accept_streams("one").await.unwrap();
    let taken = first.accept_streams("one").await.unwrap_err();
    assert_eq!(taken, AcceptError::Taken { name: "one".into() });
    drop(incoming);
    until("the name to be refused", || async {
        matches!(second.open_stream(first.id(), "one").await, Err(OpenError::NotTaken { .. }))
    })
    .await;
    echo(first.accept_streams("one").await.unwrap());
    let stream = soon("a stream", second.open_stream(first.id(), "one")).await.unwrap();
    assert_eq!(ask(stream, b"again").await, b"again");
    shutdown(vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_has_so_many_streams_and_no_more() {
    let first = builder("streams bound")
        .configure(|config| config.limits.max_streams = 3)
        .spawn()
        .await
        .unwrap();
    let seeds = first.addresses().await.unwrap();
    let second = builder("streams bound").seeds(seeds).spawn().await.unwrap();
    echo(first.accept_streams("echo").await.unwrap());
    let mut kept = Vec::new();
    for _ in 0..3 {
        let mut stream = second.open_stream(first.id(), "echo").await.unwrap();
        stream.write_all(b"x").await.unwrap();
        stream.flush().await.unwrap();
        soon("an echo", stream.read_exact(&mut [0; 1])).await.unwrap();
        kept.push(stream);
    }
    let over = async {
        let mut stream = second.open_stream(first.id(), "echo").await.unwrap();
        let _ = stream.write_all(b"x").await;
        let _ = stream.flush().await;
        stream.read_exact(&mut [0; 1]).await
    };
    soon("the end of the fourth", over).await.unwrap_err();
    let metrics = first.metrics().encode();
    assert!(metrics.contains("aether_mesh_over_budget_total{reason=\"streams\"} 1"), "{metrics}");
    // Closing a stream frees a slot.
    drop(kept.pop());
    until("room for another", || async {
        let mut stream = second.open_stream(first.id(), "echo").await.unwrap();
        let _ = stream.write_all(b"x").await;
        let _ = stream.flush().await;
        stream.read_exact(&mut [0; 1]).await.is_ok()
    })
    .await;
    shutdown(vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_is_known_need_not_be_connected() {
    // A line topology with no further dialing: the two outer nodes know each other from the member
    // list but are usually not connected yet.
    let middle = builder("streams dial").spawn().await.unwrap();
    let seeds = middle.addresses().await.unwrap();
    let mut ends = Vec::new();
    for _ in 0..2 {
        let end = builder("streams dial").configure(|config| config.limits.target_peers = 1);
        ends.push(end.seeds(&seeds).spawn().await.unwrap());
    }
    let [left, right] = &ends[..] else { unreachable!("there are two") };
    until("the ends to know each other", || async {
        left.members().await.unwrap().iter().any(|member| member.peer == right.id())
    })
    .await;
    echo(right.accept_streams("echo").await.unwrap());
    let stream = soon("a stream", left.open_stream(right.id(), "echo")).await.unwrap();
    assert_eq!(ask(stream, b"far").await, b"far");
    ends.push(middle);
    shutdown(ends).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_too_many_for_a_connection_waits() {
    // Use TCP, since QUIC has its own stream limit.
    let first = builder("streams wait").listen(["/ip4/127.0.0.1/tcp/0"]).spawn().await.unwrap();
    let second = builder("streams wait").seeds(first.addresses().await.unwrap());
    let second = second.spawn().await.unwrap();
    echo(first.accept_streams("echo").await.unwrap());
    let asking = (0..300).map(|_| {
        let (second, first) = (second.clone(), first.id());
        tokio::spawn(async move {
            let stream = second.open_stream(first, "echo").await.unwrap();
            tokio::time::sleep(Duration::from_millis(100)).await;
            assert_eq!(ask(stream, b"x").await, b"x");
        })
    });
    for asking in asking.collect::<Vec<_>>() {
        soon("an answer", asking).await.unwrap();
    }
    shutdown(vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_names_leave_a_node_a_member() {
    let first = builder("streams many").spawn().await.unwrap();
    let name = |n: usize| format!("{n:02}-{}", "long".repeat(15));
    let mut taken = Vec::new();
    for n in 0..60 {
        taken.push(first.accept_streams(&name(n)).await.unwrap());
    }
    let second = builder("streams many").seeds(first.addresses().await.unwrap());
    let second = second.spawn().await.unwrap();
    all_know_all(&[first.clone(), second.clone()]).await;
    // The first stream name is announced as its own protocol. The last one doesn't fit in the
    // identify message.
    for n in [0, 59] {
        echo(taken.remove(n.min(taken.len() - 1)));
        let stream = soon("a stream", second.open_stream(first.id(), &name(n))).await.unwrap();
        assert_eq!(ask(stream, b"here").await, b"here");
    }
    let refused = second.open_stream(first.id(), &name(60)).await.unwrap_err();
    assert!(matches!(refused, OpenError::NotTaken { .. }), "{refused}");
    drop(taken);
    shutdown(vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn frames_are_length_prefixed_and_bounded() {
    let (first, second) = pair("frames").await;
    let mut incoming = first.accept_streams("frames").await.unwrap();
    let mut raw = soon("a stream", second.open_stream(first.id(), "frames")).await.unwrap();
    raw.write_all(b"\0\0\0\x04four\0\0\0\x05large").await.unwrap();
    raw.flush().await.unwrap();
    let accepted = soon("the other end", incoming.next()).await.unwrap();
    let (mut writer, mut reader) = accepted.into_frames(4);
    let too_long = writer.send("large".into()).await.unwrap_err();
    assert_eq!(too_long.to_string(), "frame too large: 5 bytes, the limit is 4");
    assert_eq!(reader.next().await.unwrap().unwrap(), "four");
    assert_eq!(reader.next().await.unwrap_err().kind(), std::io::ErrorKind::InvalidData);

    let (sender, queue) = tokio::sync::mpsc::channel(2);
    sender.send("ab").await.unwrap();
    sender.send("").await.unwrap();
    drop(sender);
    writer.forward(queue, Into::into).await.unwrap();
    let mut received = Vec::new();
    soon("the end", raw.read_to_end(&mut received)).await.unwrap();
    assert_eq!(received, b"\0\0\0\x02ab\0\0\0\0");
    shutdown(vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_reader_learns_that_its_own_node_closed_the_connection() {
    let tcp = || builder("closing").listen(["/ip4/127.0.0.1/tcp/0"]).spawn();
    let first = tcp().await.unwrap();
    let second = tcp().await.unwrap();
    let mut incoming = first.accept_streams("talk").await.unwrap();
    second.dial(first.addresses().await.unwrap().remove(0)).await.unwrap();
    all_know_all(&[first.clone(), second.clone()]).await;
    let mut opened = soon("a stream", second.open_stream(first.id(), "talk")).await.unwrap();
    let _taken = soon("the other end", incoming.next()).await.unwrap();
    let (read, blocked) = tokio::join!(soon("the end", opened.read_u8()), second.block(first.id()));
    assert!(read.is_err() && blocked.is_ok());
    shutdown(vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_one_way_cut_lets_bytes_pass_in_the_other_direction() {
    let nodes = nodes("one-way", 2).await;
    all_know_all(&nodes).await;
    let [deaf, other] = &nodes[..] else { unreachable!() };
    let mut incoming = other.accept_streams("talk").await.unwrap();
    let mut opened = soon("a stream", deaf.open_stream(other.id(), "talk")).await.unwrap();
    let mut taken = soon("the other end", incoming.next()).await.unwrap();
    deaf.simulate_one_way_cut(&[other.id()]).await.unwrap();
    let silence = |node: &Node, peer: &Node| node.silences()[&peer.id()];
    let asymmetric = async {
        while silence(deaf, other) < silence(other, deaf) + Duration::from_millis(200) {
            taken.write_u8(1).await.unwrap();
            taken.flush().await.unwrap();
            assert!(
                tokio::time::timeout(Duration::from_millis(50), opened.read_u8()).await.is_err()
            );
            opened.write_u8(2).await.unwrap();
            opened.flush().await.unwrap();
            assert_eq!(soon("the byte", taken.read_u8()).await.unwrap(), 2);
        }
    };
    soon("silence on one side", asymmetric).await;
    deaf.simulate_one_way_cut(&[]).await.unwrap();
    let _ = soon("the stream's end", opened.read_to_end(&mut Vec::new())).await;
    until("a new stream", async || deaf.open_stream(other.id(), "talk").await.is_ok()).await;
    shutdown(nodes).await;
}
