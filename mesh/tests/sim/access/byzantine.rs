//! A Byzantine member. It forwards nothing, claims to have the same state as its peer, forges
//! revocations and capabilities, replays messages and floods requests.

use std::{collections::VecDeque, time::Duration};

use aether_core::{Protocol, PublicKey, SecretKey, Time};
use aether_mesh::proto::access::{
    AccessControl, Input, Issuer, Message, Output, Revocation, Role, Wall,
};
use aether_sim::Draw;

#[derive(Debug)]
pub(crate) struct Byzantine {
    /// An honest state machine that keeps the Byzantine node's membership valid.
    control: AccessControl,
    /// Signs genuine revocations and capabilities, which are then tampered with and sent.
    admin: Issuer,
    key: SecretKey,
    draw: Draw,
    next: Time,
    outputs: VecDeque<Output>,
}

impl Byzantine {
    pub(crate) fn new(
        control: AccessControl,
        admin: Issuer,
        key: SecretKey,
        now: Time,
        seed: u64,
    ) -> Self {
        let (draw, outputs) = (Draw::new(seed), VecDeque::new());
        Self { control, admin, key, draw, next: now, outputs }
    }

    fn lie(&mut self) {
        let neighbours: Vec<PublicKey> = self.control.neighbours().map(|pass| pass.peer).collect();
        let Some(to) = self.draw.pick(&neighbours).copied() else { return };
        let Some(victim) = self.draw.pick(&neighbours).copied() else { return };
        let own = self.control.own();
        let (id, issued) = (own.0.id(), own.1.issued);
        let random = |draw: &mut Draw| draw.number(0..=u64::MAX).to_be_bytes().repeat(4);
        let message = match self.draw.below(8) {
            0 | 1 => {
                let bytes = random(&mut self.draw);
                let digest: [u8; 32] = bytes.try_into().expect("four times eight");
                Message::State { revocations: digest.into(), capability: id.into() }
            }
            2 => Message::Want { held: random(&mut self.draw).into() },
            3 => Message::Want { held: vec![].into() },
            4 => Message::Renew,
            5 => Message::Ask,
            6 => {
                let statement = self.forged_revocation(victim, issued);
                Message::Revocations { statements: vec![statement.into(); 3] }
            }
            _ => Message::Show { capability: self.forged_capability(issued).into() },
        };
        self.outputs.push_back(Output::Send { to, message });
    }

    /// Returns a revocation with one bit flipped.
    fn forged_revocation(&mut self, victim: PublicKey, at: Wall) -> Vec<u8> {
        let revocation = Revocation::sign(&self.admin, victim, at).expect("it is an admin's");
        let mut bytes = revocation.encode();
        // Flip a bit in the key, the time or the signature.
        let at = 33 + self.draw.below(bytes.len() - 33);
        bytes[at] ^= 1 << self.draw.below(8);
        bytes
    }

    /// Returns a forged capability that makes this node an admin.
    fn forged_capability(&mut self, now: Wall) -> Vec<u8> {
        let term = Duration::from_secs(3600);
        let capability = self.admin.admit(self.key.public(), Role::Admin, now, term, None);
        let mut bytes = capability.expect("within the rules").encode();
        let last = bytes.len() - 1;
        bytes[last - self.draw.below(64)] ^= 1 << self.draw.below(8);
        bytes
    }
}

impl Protocol for Byzantine {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.control.handle(now, input);
        while let Some(output) = self.control.poll_output() {
            // Forward nothing and disconnect no peer.
            let message = match &output {
                Output::Send { message, .. } => message,
                Output::Admitted(_) => {
                    self.outputs.push_back(output);
                    continue;
                }
                _ => continue,
            };
            if !matches!(message, Message::Revocations { .. }) {
                self.outputs.push_back(output);
            }
        }
        if now >= self.next {
            let pause = Duration::from_millis(20)..=Duration::from_millis(1000);
            self.next = now + self.draw.duration(pause);
            self.lie();
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        [self.control.poll_timeout(), Some(self.next)].into_iter().flatten().min()
    }
}
