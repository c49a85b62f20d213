//! One client's WebSocket.

use std::{future::pending, pin::pin, time::Duration};

use aether_task::JoinSet;
use axum::{
    body::Bytes,
    extract::ws::{CloseFrame, Message, WebSocket, close_code},
};
use futures::SinkExt as _;
use tokio::time::{sleep, timeout};

use crate::rpc::{Rpc, subscriptions::Subscriptions};

/// The most requests in flight. Reading pauses at the limit.
const MAX_IN_FLIGHT: usize = 64;
/// How long a client may take to read what it is sent.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// The silence after which the client is pinged, so that proxies keep the connection.
const PING_INTERVAL: Duration = Duration::from_secs(30);

/// Answers requests and sends notifications until the client leaves, or `stop` completes.
pub(super) async fn serve(mut socket: WebSocket, rpc: &Rpc, stop: impl Future<Output = ()>) {
    let subscriptions = Subscriptions::default();
    // Each request is a task, so that a slow client holds up no turn on the reading threads.
    let mut requests = JoinSet::new();
    let mut stop = pin!(stop);
    let reason = loop {
        let messages: Vec<Message> = tokio::select! {
            () = &mut stop => break "the node is stopping",
            Some(Ok((answer, session))) = requests.join_next() => {
                subscriptions.activate(session);
                texts(vec![answer])
            }
            () = until_due(rpc, &subscriptions) => {
                match rpc.notify(&subscriptions).await {
                    Ok(notifications) => texts(notifications),
                    // A client that reconnects loses less than one that waits in vain.
                    Err(_) => break "the chain can't be read",
                }
            }
            message = socket.recv(), if requests.len() < MAX_IN_FLIGHT => match message {
                Some(Ok(message @ (Message::Text(_) | Message::Binary(_)))) => {
                    let rpc = rpc.clone(); let session = subscriptions.for_message();
                    requests.spawn(async move {
                        (rpc.handle_with(&message.into_data(), Some(&session)).await, session)
                    });
                    continue;
                }
                Some(Ok(_)) => continue,
                None | Some(Err(_)) => return,
            },
            () = sleep(PING_INTERVAL) => vec![Message::Ping(Bytes::new())],
        };
        if !matches!(timeout(SEND_TIMEOUT, send(&mut socket, messages)).await, Ok(Ok(()))) {
            return;
        }
    };
    let goodbye = CloseFrame { code: close_code::AWAY, reason: reason.into() };
    let _ = timeout(SEND_TIMEOUT, socket.send(Message::Close(Some(goodbye)))).await;
}

fn texts(answers: Vec<String>) -> Vec<Message> {
    answers.into_iter().filter(|text| !text.is_empty()).map(Message::text).collect()
}

/// Waits until the chain has a block to report, or the member has stopped.
async fn until_due(rpc: &Rpc, subscriptions: &Subscriptions) {
    let Some(block) = subscriptions.next_block() else { return pending().await };
    let mut heads = rpc.chain().publisher.watch();
    let asking = async {
        rpc.ask_for_heads(subscriptions).await;
        pending::<()>().await;
    };
    tokio::select! {
        _ = heads.wait_for(|known| known.has_place(block)) => {}
        () = asking => {}
    }
}

async fn send(socket: &mut WebSocket, messages: Vec<Message>) -> Result<(), axum::Error> {
    for message in messages {
        socket.feed(message).await?;
    }
    socket.flush().await
}
