//! Answering the requests of other nodes.

use std::sync::{Arc, Weak};

use aether_core::PublicKey;
use aether_mesh::{Incoming, Node, Stream, identity};
use aether_task::spawn_blocking;
use tokio::{sync::Semaphore, time::timeout};

use super::{
    calls::{PATIENCE, alias},
    error::{PeopleError, Result},
    handle::People,
    proto::{MAX_MESSAGE, Reply, Request},
};
use crate::replication::{DriverHandle, serve_streams};

/// Maximum number of inbound streams. The mesh limits those of each peer.
const MAX_STREAMS: usize = 128;

pub(super) async fn accept(driver: Weak<DriverHandle>, node: Node, incoming: Incoming) {
    // Anybody can send signatures to verify, so members get one thread, and outsiders another.
    let of_members = Arc::new(Semaphore::new(1));
    let of_outsiders = Arc::new(Semaphore::new(1));
    let serve = |stream: Stream| {
        let decoding = if node.is_outsider(&stream.peer()) { &of_outsiders } else { &of_members };
        serve(driver.clone(), Arc::clone(decoding), stream)
    };
    serve_streams(node.clone(), incoming, MAX_STREAMS, serve).await;
}

async fn serve(driver: Weak<DriverHandle>, decoding: Arc<Semaphore>, stream: Stream) -> Option<()> {
    let sender = identity::public_key(&stream.peer())?;
    let (mut writer, mut reader) = stream.into_frames(MAX_MESSAGE);
    let bytes = timeout(PATIENCE, reader.next()).await.ok()?.ok()??;
    let permit = decoding.acquire().await;
    let request = spawn_blocking(move || Request::decode(&bytes)).await.ok()??;
    drop(permit);
    let answer = Box::pin(answer(People::new(driver.upgrade()?), sender, request)).await;
    let reply = answer.unwrap_or_else(|error| Reply::Refused(error.describe()));
    timeout(PATIENCE, writer.send(reply.encode().into())).await.ok()?.ok()?;
    // The sender closes the stream once it has the reply.
    timeout(PATIENCE, reader.next()).await.ok().map(drop)
}

async fn answer(people: People, sender: PublicKey, request: Request) -> Result<Reply> {
    match request {
        // An outsider learns whose node this is only by showing that it is one of theirs too.
        Request::Knows(_) if people.driver.node.is_outsider(&identity::peer_id(&sender)) => {
            Ok(Reply::Done)
        }
        Request::Knows(asked) => {
            let mut persons = people.current().into_iter().map(|known| known.profile.card.person());
            let knows = persons.any(|person| alias(&person, &people.node_key()) == asked);
            knows.then_some(Reply::Done).ok_or(PeopleError::NoPerson)
        }
        Request::Exchange(theirs) if theirs.card.nodes().contains_key(&sender) => {
            let known = people.merge_from(sender, theirs).await?;
            Ok(Reply::Profile(people.shown_to(&known.profile, sender).into()))
        }
        Request::Present(space, card) => {
            let space = people.open_spaces().await?.remove(&space);
            if let Some(space) = space.filter(|space| space.genesis().is_private()) {
                space.receive_card(sender, card).await?;
            }
            Ok(Reply::Done)
        }
        Request::Exchange(_) => Err(PeopleError::NoPerson),
        Request::Redeem(secret, card) => {
            people.admit_invited(sender, &secret, card).await.map(Reply::Ticket)
        }
        Request::Link(secret, name, consent) => {
            let known = people.admit_linked(sender, &secret, name, consent).await?;
            Ok(Reply::Profile(people.shown_to(&known.profile, sender).into()))
        }
    }
}
