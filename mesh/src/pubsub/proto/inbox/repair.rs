//! Rules 3 to 5: repair requests, responses from the cache, and the exchange of stream positions.

use std::collections::BTreeSet;

use aether_core::{
    PublicKey,
    ring::{self, Place},
};
use rand_chacha::{ChaCha12Rng, rand_core::Rng as _};

use super::{Inbox, types::Output};
use crate::{
    common::proto::gossip::TopicId,
    link::proto::{Frame, Have, MAX_ENTRIES, MAX_FRAME, Tip, Tips, Want},
};

/// A tip that has stayed the same for this many rounds is sent only once in as many.
const SLOW_ROUNDS: u8 = 4;

impl Inbox {
    pub(super) fn on_tips(&mut self, from: PublicKey, tips: Tips) {
        for tip in tips.tips {
            if tip.author == self.me {
                if tip.incarnation == self.incarnation {
                    let (topic, next) = (tips.topic, tip.next);
                    self.outputs.push_back(Output::Progress { topic, peer: from, next });
                }
                continue;
            }
            let Some(topic) = self.topics.get_mut(&tips.topic) else { return };
            let numbers = match topic.streams.get_mut(&tip.author) {
                Some(stream) if stream.incarnation > tip.incarnation => continue,
                Some(stream) if stream.incarnation == tip.incarnation => {
                    stream.claim(tip.next);
                    if self.now < stream.active + 2 * stream.lag.get() {
                        continue;
                    }
                    stream.missing(tip.next, MAX_ENTRIES)
                }
                // The stream is unknown, so request its latest envelopes. The response is verified
                // before use.
                _ => {
                    let reach = self.config.lookback.min(MAX_ENTRIES as u64);
                    let first = topic.evicted.next(&tip.author, tip.incarnation);
                    (tip.next.saturating_sub(reach).max(first)..tip.next).collect()
                }
            };
            self.send_want(tips.topic, tip.author, tip.incarnation, numbers, from);
        }
    }

    fn send_want(
        &mut self,
        topic: TopicId,
        author: PublicKey,
        incarnation: u64,
        numbers: Vec<u64>,
        to: PublicKey,
    ) {
        if !numbers.is_empty() {
            self.stats.asked += 1;
            let frame = Frame::Want(Want { topic, author, incarnation, numbers });
            self.outputs.push_back(Output::Send { to, frame });
        }
    }

    pub(super) fn on_want(&mut self, from: PublicKey, want: Want) {
        let Some(topic) = self.topics.get(&want.topic) else { return };
        let mut remaining = MAX_FRAME - 1024;
        let mut envelopes = Vec::new();
        for number in want.numbers.iter().take(MAX_ENTRIES) {
            let found = topic.recent.get(&want.author, want.incarnation, *number);
            let Some(envelope) = found else { continue };
            let len = envelope.bytes().len() + 8;
            if len > remaining {
                break;
            }
            remaining -= len;
            envelopes.push(envelope.bytes().to_vec());
        }
        // A request of the maximum size implies a longer gap. Reply with our oldest cached
        // envelope, which tells the requester that we have no earlier ones.
        if envelopes.is_empty() && want.numbers.len() == MAX_ENTRIES {
            let last = want.numbers.last().copied().unwrap_or_default();
            let first = topic.recent.first_from(&want.author, want.incarnation, last);
            envelopes.extend(first.map(|envelope| envelope.bytes().to_vec()));
        }
        if !envelopes.is_empty() {
            self.stats.served += envelopes.len() as u64;
            let frame = Frame::Have(Have { topic: want.topic, envelopes });
            self.outputs.push_back(Output::Send { to: from, frame });
        }
    }

    pub(super) fn repair_gaps(&mut self, topic_id: TopicId) {
        let Some(topic) = self.topics.get(&topic_id) else { return };
        let authors: Vec<PublicKey> = topic.gaps.iter().copied().collect();
        for author in authors {
            let (now, config) = (self.now, &self.config);
            let Some(topic) = self.topics.get_mut(&topic_id) else { return };
            let Some(stream) = topic.streams.get_mut(&author) else { continue };
            if now >= stream.skip_at(config.give_up) {
                self.skip_gap(topic_id, author);
                continue;
            }
            if now < stream.request_at() {
                continue;
            }
            let incarnation = stream.incarnation;
            let (numbers, source) = stream.next_request(now + config.ask_interval, MAX_ENTRIES);
            if !stream.has_gap() {
                topic.gaps.remove(&author);
            }
            let source = source.filter(|peer| topic.neighbours.contains(peer));
            let to = source.or_else(|| pick(&topic.neighbours, &mut self.rng));
            if let Some(to) = to {
                self.send_want(topic_id, author, incarnation, numbers, to);
            }
        }
    }

    pub(super) fn send_reports(&mut self, topic_id: TopicId) {
        let Some(topic) = self.topics.get_mut(&topic_id) else { return };
        for to in topic.reports.take_due(self.now) {
            let Some(stream) = topic.streams.get(&to) else { continue };
            let tips = vec![stream.tip(to, stream.next)];
            let frame = Frame::Tips(Tips { topic: topic_id, tips });
            self.outputs.push_back(Output::Send { to, frame });
        }
    }

    pub(super) fn gossip_tips(&mut self, topic_id: TopicId) {
        let (now, idle) = (self.now, self.config.tips_idle);
        let Some(topic) = self.topics.get_mut(&topic_id) else { return };
        if now < topic.tips_at {
            return;
        }
        topic.tips_at = now + self.config.tips_interval;
        let successor = topic.is_ring.then(|| successor(&self.me, &topic.neighbours)).flatten();
        let is_new = std::mem::replace(&mut topic.successor, successor) != successor;
        let mut tips = Vec::new();
        let mut news = Vec::new();
        for (author, stream) in &mut topic.streams {
            let is_due = match successor {
                Some(_) => is_new || stream.tips_left > 0,
                None => {
                    stream.still_rounds < SLOW_ROUNDS
                        || stream.still_rounds.is_multiple_of(SLOW_ROUNDS)
                }
            };
            if now >= stream.active + idle {
                stream.tips_left = 0;
            } else if stream.aged > 1 && is_due {
                // Only the final position counts.
                stream.tips_left -= u8::from(stream.aged == stream.next).min(stream.tips_left);
                tips.push(stream.tip(*author, stream.aged));
                if successor.is_none() && stream.told_to_all < stream.aged {
                    stream.told_to_all = stream.aged;
                    news.push(stream.tip(*author, stream.aged));
                }
            }
            let is_still = stream.aged == stream.next;
            stream.still_rounds = if is_still { stream.still_rounds.wrapping_add(1) } else { 0 };
            stream.aged = stream.next;
        }
        let Some(first) = successor.or_else(|| pick(&topic.neighbours, &mut self.rng)) else {
            return;
        };
        let others = topic.neighbours.iter().filter(|peer| **peer != first && !news.is_empty());
        for to in others.copied().collect::<Vec<_>>() {
            let of_others = news.iter().filter(|tip| tip.author != to).copied();
            self.send_tips(topic_id, to, of_others.collect());
        }
        self.send_tips(topic_id, first, tips);
    }

    /// Sends stream positions, or a random contiguous subset of them if they don't all fit in a
    /// frame.
    fn send_tips(&mut self, topic: TopicId, to: PublicKey, mut tips: Vec<Tip>) {
        if tips.is_empty() {
            return;
        }
        if tips.len() > MAX_ENTRIES {
            let start = below(&mut self.rng, tips.len());
            tips.rotate_left(start);
            tips.truncate(MAX_ENTRIES);
        }
        self.outputs.push_back(Output::Send { to, frame: Frame::Tips(Tips { topic, tips }) });
    }

    pub(super) fn on_neighbour(&mut self, topic_id: TopicId, peer: PublicKey) {
        let Some(topic) = self.topics.get_mut(&topic_id) else { return };
        if topic.neighbours.insert(peer) {
            // Its gossip may have arrived before it was known to accept reports.
            if topic.streams.contains_key(&peer) {
                topic.reports.record(peer, 0, self.now, &self.config);
            }
            let known =
                topic.streams.iter().filter(|(author, stream)| stream.next > 1 && **author != peer);
            let tips = known.map(|(author, stream)| stream.tip(*author, stream.next)).collect();
            self.send_tips(topic_id, peer, tips);
        }
    }
}

fn below(rng: &mut ChaCha12Rng, n: usize) -> usize {
    (rng.next_u64() % n.max(1) as u64) as usize
}

fn pick(peers: &BTreeSet<PublicKey>, rng: &mut ChaCha12Rng) -> Option<PublicKey> {
    peers.iter().nth(below(rng, peers.len())).copied()
}

/// Returns the neighbour that follows this node on the first ring.
fn successor(me: &PublicKey, neighbours: &BTreeSet<PublicKey>) -> Option<PublicKey> {
    let place = Place::of(me);
    let side = ring::sides(0..1).next()?;
    neighbours.iter().copied().min_by_key(|peer| place.distance(&Place::of(peer), side))
}
