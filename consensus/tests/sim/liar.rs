//! Byzantine validators, each with one strategy.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aether_consensus::proto::{
    message::{Chunk, Message},
    simplex::{Config, Scheme as _},
};
use aether_core::{Hash, Protocol, PublicKey, Signature, Time};
use aether_light::{Certificate, Choice, Evidence, SignedVote, Vote};
use aether_sim::{Boot, Draw};

use crate::{
    member::{In, Member, Mock, Out, node_of},
    packet::Packet,
};

/// The strategy of a Byzantine validator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Sends nothing.
    Silent,
    /// Runs two nodes with one key, each connected to some of the peers.
    Twins,
    /// Sends every vote that conflicts with its own.
    Equivocator,
    /// Forges other validators' votes, and certificates.
    Forger,
    /// Replays messages received from any peer.
    Replayer,
    /// Sends everything with a long delay.
    Delayer,
    /// Sends to only a few peers, and ignores requests.
    Withholder,
    /// Misreports other validators' incarnations, and the chain.
    FalseHistory,
    /// Behaves honestly until it crashes permanently.
    CrashStop,
}

impl Kind {
    pub(crate) const ALL: [Self; 9] = [
        Self::Silent,
        Self::Twins,
        Self::Equivocator,
        Self::Forger,
        Self::Replayer,
        Self::Delayer,
        Self::Withholder,
        Self::FalseHistory,
        Self::CrashStop,
    ];
}

/// The time at which a crash-stop validator fails.
const CRASH_AT: Time = Time::from_millis(8_000);

#[derive(Debug)]
pub(crate) struct Byzantine {
    kind: Kind,
    twins: [Member; 2],
    scheme: Mock,
    draw: Draw,
    /// The peers connected to the second twin.
    second: BTreeSet<usize>,
    received: Vec<Packet>,
    late: BTreeMap<(Time, u64), (usize, Packet)>,
    count: u64,
    outputs: VecDeque<Out>,
}

impl Byzantine {
    pub(crate) fn new(kind: Kind, twins: [Member; 2], key: PublicKey, boot: &Boot<'_>) -> Self {
        let seed = u64::from_le_bytes(*boot.seed.first_chunk().expect("32 bytes"));
        let mut draw = Draw::new(seed);
        let second = (0..boot.nodes).filter(|_| draw.chance(0.5)).collect();
        let mut liar = Self {
            kind,
            twins,
            scheme: Mock(key),
            draw,
            second,
            received: Vec::new(),
            late: BTreeMap::new(),
            count: 0,
            outputs: VecDeque::new(),
        };
        liar.force_permit(boot.at.now);
        liar
    }

    /// Returns the configuration of the current epoch.
    const fn config(&self) -> &Config {
        &self.twins[0].config
    }

    /// Grants itself permission to vote, regardless of the incarnations that peers know.
    fn force_permit(&mut self, now: Time) {
        for (index, twin) in self.twins.iter_mut().enumerate() {
            twin.drain(now);
            let mut hello = None;
            while let Some(output) = twin.poll_output() {
                if let Out::Send(_, Packet::Simplex(Message::Hello { number, start, .. })) = output
                {
                    hello = Some((number, start));
                }
                if index == 0 {
                    self.outputs.push_back(output);
                }
            }
            let Some((number, start)) = hello else { continue };
            let epoch = twin.config.epoch;
            let places = 0..u16::try_from(twin.config.validators.len()).unwrap();
            let set = twin.config.validators.clone();
            for from in places.filter_map(|place| node_of(&set, place)) {
                let welcome = Message::Welcome { epoch, number, start, known: None, latest: None };
                twin.handle(now, In::Packet(from, Packet::Simplex(welcome)));
            }
        }
    }

    fn say(&mut self, now: Time, to: usize, packet: Packet) {
        match self.kind {
            Kind::Silent => {}
            Kind::CrashStop if now > CRASH_AT => {}
            Kind::CrashStop | Kind::Twins => self.outputs.push_back(Out::Send(to, packet)),
            Kind::Delayer => {
                self.count += 1;
                let late = self
                    .draw
                    .duration(std::time::Duration::ZERO..=std::time::Duration::from_secs(5));
                self.late.insert((now + late, self.count), (to, packet));
            }
            Kind::Withholder => {
                let answers = matches!(
                    &packet,
                    Packet::Simplex(
                        Message::Block(_) | Message::Chunk(_) | Message::Certificate(_)
                    )
                );
                if !answers && self.draw.chance(0.4) {
                    self.outputs.push_back(Out::Send(to, packet));
                }
            }
            Kind::Equivocator => {
                for packet in self.conflicting(&packet) {
                    self.outputs.push_back(Out::Send(to, packet));
                }
                self.outputs.push_back(Out::Send(to, packet));
            }
            Kind::Forger => {
                let forged = self.forged(&packet);
                self.outputs.extend(forged.map(|forged| Out::Send(to, forged)));
                self.outputs.push_back(Out::Send(to, packet));
            }
            Kind::Replayer => {
                if let Some(old) = self.draw.pick(&self.received).cloned() {
                    self.outputs.push_back(Out::Send(to, old));
                }
                self.outputs.push_back(Out::Send(to, packet));
            }
            Kind::FalseHistory => {
                let lie = self.history(&packet);
                self.outputs.push_back(Out::Send(to, lie.unwrap_or(packet)));
            }
        }
    }

    fn signed(&self, vote: Vote) -> SignedVote {
        // A node that is no longer a validator impersonates one.
        let signer = self.config().me.unwrap_or(0);
        let signature = self.scheme.sign(&vote.digest(&self.config().group));
        SignedVote { vote, signer, signature }
    }

    /// Returns messages that conflict with a vote.
    fn conflicting(&mut self, packet: &Packet) -> Vec<Packet> {
        let (Packet::Simplex(Message::Vote(signed))
        | Packet::Simplex(Message::Proposal { vote: signed, .. })) = packet
        else {
            return Vec::new();
        };
        let other = Hash::from_bytes(self.draw.seed());
        let block = *signed.vote.choice.block().unwrap_or(&other);
        let choices = [
            Choice::Notarize(other),
            Choice::Notarize(block),
            Choice::Nullify,
            Choice::Finalize(block),
            Choice::Finalize(other),
        ];
        let views = [signed.vote.view, signed.vote.view + 1, signed.vote.view + 9];
        let view = *self.draw.pick(&views).expect("some");
        let mut votes: Vec<Packet> = choices
            .into_iter()
            .map(|choice| Vote { view, choice, ..signed.vote })
            .map(|vote| Packet::Simplex(Message::Vote(self.signed(vote))))
            .collect();
        self.draw.shuffle(&mut votes);
        votes
    }

    /// Returns a message with forged signatures.
    fn forged(&mut self, packet: &Packet) -> Option<Packet> {
        let Packet::Simplex(Message::Vote(signed)) = packet else { return None };
        let own = self.signed(signed.vote);
        let somebody =
            u16::try_from(self.draw.below(self.twins[0].config.validators.len())).unwrap();
        let nothing = Signature::from_bytes([7; 64]);
        let vote = Vote { view: signed.vote.view + self.draw.number(0..=3), ..signed.vote };
        Some(Packet::Simplex(match self.draw.below(6) {
            0 => Message::Vote(SignedVote { signer: somebody, ..own }),
            1 => Message::Vote(SignedVote { signature: nothing, ..own }),
            2 => Message::Vote(SignedVote { signer: 900, ..own }),
            3 => {
                let all = (0..9).map(|signer| (signer, own.signature));
                Message::Certificate(Certificate::new(vote, all))
            }
            4 => {
                Message::Certificate(Certificate::new(own.vote, (0..9).map(|_| (0, own.signature))))
            }
            _ => {
                let one = SignedVote { signer: somebody, ..own };
                let choice = Choice::Notarize(Hash::from_bytes(self.draw.seed()));
                let other = SignedVote { vote: Vote { choice, ..own.vote }, ..one };
                let one = SignedVote {
                    vote: Vote {
                        choice: Choice::Notarize(*self.config().group.as_hash()),
                        ..own.vote
                    },
                    ..one
                };
                Message::Evidence(Evidence::new(one, other).ok()?)
            }
        }))
    }

    /// Returns a message that misreports the past.
    fn history(&mut self, packet: &Packet) -> Option<Packet> {
        Some(Packet::Simplex(match packet {
            Packet::Simplex(Message::Welcome { epoch, number, start, .. }) => Message::Welcome {
                epoch: *epoch,
                number: *number,
                start: *start,
                known: Some(u64::MAX),
                latest: None,
            },
            Packet::Simplex(Message::Chunk(Chunk { blocks, finalization })) => {
                let mut blocks = blocks.clone();
                let at = self.draw.below(blocks.len());
                if self.draw.chance(0.5) {
                    blocks.remove(at);
                } else {
                    blocks.reverse();
                }
                Message::Chunk(Chunk { blocks, finalization: finalization.clone() })
            }
            _ => return None,
        }))
    }

    fn remember(&mut self, input: &In) {
        if let In::Packet(_, packet) = input
            && self.kind == Kind::Replayer
            && self.received.len() < 1000
        {
            self.received.push(packet.clone());
        }
    }

    fn work_off(&mut self, now: Time) {
        let later = self.late.split_off(&(now, u64::MAX));
        for (to, packet) in std::mem::replace(&mut self.late, later).into_values() {
            self.outputs.push_back(Out::Send(to, packet));
        }
        for index in 0..2 {
            while let Some(output) = self.twins[index].poll_output() {
                match output {
                    Out::Send(to, packet) => {
                        let is_second = self.kind == Kind::Twins && self.second.contains(&to);
                        if is_second == (index == 1) {
                            self.say(now, to, packet);
                        }
                    }
                    Out::Store { through: Some((epoch, view)), .. } => {
                        self.twins[index].handle(now, In::Stored(epoch, view));
                    }
                    _ => {}
                }
            }
        }
    }
}

impl Protocol for Byzantine {
    type Input = In;
    type Output = Out;

    fn handle(&mut self, now: Time, input: In) {
        self.remember(&input);
        let has_two = self.kind == Kind::Twins;
        match input {
            In::Packet(from, packet) => {
                if has_two {
                    self.twins[1].handle(now, In::Packet(from, packet.clone()));
                }
                self.twins[0].handle(now, In::Packet(from, packet));
            }
            In::Submit(command) => {
                self.twins[0].handle(now, In::Submit(command));
                // So that the twins propose different blocks.
                if has_two && self.draw.chance(0.5) {
                    self.twins[1].handle(now, In::Submit(command));
                }
            }
            In::Timeout => self.twins.iter_mut().for_each(|twin| {
                if twin.poll_timeout().is_some_and(|due| due <= now) {
                    twin.handle(now, In::Timeout);
                }
            }),
            In::Order(_) | In::Stored(..) | In::Disconnected(_) => {}
            In::Connected(peer) => self.twins[0].handle(now, In::Connected(peer)),
        }
        self.work_off(now);
    }

    fn poll_output(&mut self) -> Option<Out> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let late = self.late.keys().next().map(|(at, _)| *at);
        let twins = self.twins.iter().filter_map(Member::poll_timeout);
        let twins =
            if self.kind == Kind::Twins { twins.min() } else { self.twins[0].poll_timeout() };
        [twins, late].into_iter().flatten().min()
    }
}
