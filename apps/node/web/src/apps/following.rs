//! Getting an app's releases by its link, from the publisher or from any node that has them.
//!
//! A node opens a stream, and sends its [proof](Series::proof) and the number of its release (8).
//! The other answers with its ticket if that is later, and with an empty frame if it isn't. It
//! closes the stream if it doesn't have the link.
//!
//! A follower serves its present release until the user has granted what a later one newly asks
//! for. The same holds if a release brings another space under a name that is already granted.
//! Accepting switches to that space, and copies nothing.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use aether_core::{Hash, PublicKey};
use aether_crdt::serve_streams;
use aether_mesh::{
    PeerId, Stream,
    identity::{self, peer_id},
};
use aether_node_api::problem::Problem;
use aether_node_frame::server::Listeners;
use axum::http::StatusCode;
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{
    AppHost,
    link::{Link, Series},
    peers::AppKey,
    registry::Record,
    releases::MAX_SEEDS,
    run_until_stop,
    ticket::Ticket,
};

const STREAM: &str = "app-releases/1";
const MAX_TICKET: usize = 1 << 20;
const MAX_ANSWERING: usize = 64;
/// How often a follower asks, and how many other nodes each time while the publisher is away.
const INTERVAL: Duration = Duration::from_secs(5);
const MAX_ASKED: usize = 8;
/// In which of those rounds it also dials the publisher's addresses.
const DIAL_ROUNDS: usize = 12;
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the first release is sought, and the pause between rounds meanwhile.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(250);

pub(super) async fn start(host: &Arc<AppHost>, listeners: &mut Listeners) -> anyhow::Result<()> {
    let incoming = host.node.accept_shared_streams(STREAM).await?;
    let answering = Arc::clone(host);
    let serve = move |stream| {
        let host = Arc::clone(&answering);
        async move { timeout(CALL_TIMEOUT, host.answer(stream)).await.ok()? }
    };
    run_until_stop(listeners, serve_streams(host.node.clone(), incoming, MAX_ANSWERING, serve));
    run_until_stop(listeners, Arc::clone(host).follow_all());
    Ok(())
}

impl AppHost {
    async fn answer(&self, stream: Stream) -> Option<()> {
        let asker = stream.peer();
        let (mut writer, mut reader) = stream.into_frames(MAX_TICKET);
        let request = reader.next().await.ok()??;
        let (proof, number) = request.split_first_chunk()?;
        let number = u64::from_be_bytes(*number.first_chunk()?);
        let ticket = self.registry.read(|apps| {
            let mut all = apps.served.values().filter_map(|app| app.series.as_ref());
            let series = all.find(|series| series.proof(asker) == Hash::from_bytes(*proof))?;
            Some(if series.number > number { series.ticket.clone() } else { String::new() })
        });
        writer.send(ticket?.into()).await.ok()?;
        // The asker closes the stream once it has the answer.
        reader.next().await.ok().map(drop)
    }

    async fn ask(&self, peer: PeerId, series: &Series) -> Option<String> {
        let request =
            [series.proof(self.node.id()).as_ref(), &series.number.to_be_bytes()].concat();
        let call = async {
            let stream = self.node.open_shared_stream(peer, STREAM).await.ok()?;
            let (mut writer, mut reader) = stream.into_frames(MAX_TICKET);
            writer.send(request.into()).await.ok()?;
            String::from_utf8(reader.next().await.ok()??.into()).ok()
        };
        timeout(CALL_TIMEOUT, call).await.ok()?
    }

    /// Returns the series with a later release, if the publisher or this round's nodes have one.
    /// Those are taken from the mesh's members and from `peers`.
    async fn seek(
        &self,
        publisher: &PublicKey,
        series: &Series,
        peers: Vec<PeerId>,
        round: usize,
    ) -> Option<Series> {
        let members = self.node.members().await.ok()?.into_iter().map(|member| member.peer);
        let others: BTreeSet<_> = members.chain(peers).collect();
        let others: Vec<_> = others.into_iter().filter(|peer| *peer != self.node.id()).collect();
        if others.contains(&peer_id(publisher))
            && let Some(answer) = self.ask(peer_id(publisher), series).await
        {
            return series.advanced(publisher, answer);
        }
        let turn = round.checked_rem(others.len().div_ceil(MAX_ASKED))?;
        let asked = others.chunks(MAX_ASKED).nth(turn)?;
        let answers = join_all(asked.iter().map(|peer| self.ask(*peer, series))).await;
        let later = answers.into_iter().filter_map(|answer| series.advanced(publisher, answer?));
        later.max_by_key(|series| series.number)
    }

    /// Installs the latest release of a link, and follows it. Returns the app's name on this node.
    pub(super) async fn open_link(
        &self,
        link: Link,
        name: Option<String>,
    ) -> Result<String, Problem> {
        self.check_mesh(&link.mesh, None)?;
        let publisher = peer_id(&link.publisher);
        let addresses = link.addresses.into_iter().take(MAX_SEEDS);
        let addresses = addresses.filter_map(|one| one.with_p2p(publisher).ok()).collect();
        let is_followed = publisher != self.node.id();
        let new = Series { secret: link.secret, is_followed, ..Series::default() };
        let peers = self.peers_of(AppKey::new(publisher, &new.id()), addresses).await?;
        let known = self.registry.read(|apps| {
            let mut tickets =
                apps.served.values().filter_map(|app| Some(&app.series.as_ref()?.ticket));
            tickets.find_map(|ticket| new.advanced(&link.publisher, ticket.clone()))
        });
        let series = match known {
            Some(known) => {
                let later = self.seek(&link.publisher, &known, peers.share.connected(), 0);
                later.await.unwrap_or(known)
            }
            None => {
                timeout(OPEN_TIMEOUT, self.find(&link.publisher, &new)).await.map_err(|_| {
                    let detail = "no reachable node has the app of this link: its publisher, or a \
                              node that follows it, must be online; connect to one with --seed";
                    Problem::new(StatusCode::NOT_FOUND, detail)
                })?
            }
        };
        let set = |stored: &mut Option<Series>| {
            *stored = Some(series.clone());
            Ok(())
        };
        self.open_ticket(&series.ticket, name, set).await
    }

    /// Seeks a first release. Any connected node may have it, since none of the app's is known.
    async fn find(&self, publisher: &PublicKey, series: &Series) -> Series {
        let mut round = 0;
        loop {
            if let Some(found) = self.seek(publisher, series, self.connected().await, round).await {
                return found;
            }
            round += 1;
            sleep(RETRY_DELAY).await;
        }
    }

    async fn follow_all(self: Arc<Self>) {
        for round in 0.. {
            let names: Vec<_> = self.registry.read(|apps| apps.served.keys().cloned().collect());
            join_all(names.iter().map(|name| self.update(name, round))).await;
            sleep(INTERVAL).await;
        }
    }

    /// Installs an app's next release, if this node follows it and there is one.
    async fn update(&self, name: &str, round: usize) -> Option<()> {
        let (publisher, series) = self.registry.read(|apps| {
            let app = apps.served.get(name)?;
            let series = app.series.as_ref().filter(|series| series.is_followed)?;
            Some((identity::public_key(&app.publisher)?, series.clone()))
        })?;
        let share = self.node.share(AppKey::new(peer_id(&publisher), &series.id()).subject());
        if round.is_multiple_of(DIAL_ROUNDS) {
            share.dial(Ticket::open(&series.ticket).ok()?.addresses()).await.ok()?;
        }
        let later = self.seek(&publisher, &series, share.connected(), round).await?;
        // The user may have removed, replaced or unfollowed the app during the download.
        let advance = |stored: &mut Option<Series>| {
            let same = stored.as_mut().filter(|now| now.is_followed && now.ticket == series.ticket);
            *same.ok_or_else(|| Problem::conflict("the app was changed meanwhile"))? =
                later.clone();
            Ok(())
        };
        match self.open_ticket(&later.ticket, Some(name.to_owned()), advance).await {
            Ok(_) => tracing::info!(app = name, "installed a new release"),
            Err(problem) => {
                let note = |app: &mut Record| {
                    if let Some(now) = app.series.as_mut().filter(|now| now.ticket == series.ticket)
                    {
                        now.failure = Some(problem.detail);
                    }
                };
                self.registry.note(name, note).await;
            }
        }
        Some(())
    }
}
