//! Answering the requests of other nodes.

use std::sync::{Arc, Weak};

use aether_core::PublicKey;
use aether_mesh::{Incoming, Stream, identity};
use aether_task::{JoinSet, spawn_blocking};
use tokio::{sync::Semaphore, time::timeout};

use super::{
    calls::{PATIENCE, alias},
    error::{PeopleError, Result},
    handle::People,
    proto::{MAX_MESSAGE, Reply, Request},
};
use crate::replication::DriverHandle;

/// Maximum number of inbound streams. The mesh limits those of each peer.
const MAX_STREAMS: usize = 128;

pub(super) async fn accept(driver: Weak<DriverHandle>, mut incoming: Incoming) {
    let mut tasks = JoinSet::new();
    // Anybody can send signatures to verify, so they get one thread.
    let decoding = Arc::new(Semaphore::new(1));
    while let Some(stream) = incoming.next().await {
        while tasks.try_join_next().is_some() {}
        if tasks.len() < MAX_STREAMS {
            tasks.spawn(serve(driver.clone(), Arc::clone(&decoding), stream));
        }
    }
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
