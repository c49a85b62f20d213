//! A Byzantine node that floods queries and sends unsolicited or invalid replies.

use std::{collections::VecDeque, time::Duration};

use aether_core::{BlobId, Protocol, PublicKey, Time};
use aether_mesh::proto::blob::finder::{Input, Output, QueryMessage, QueryReply};
use aether_sim::Draw;

#[derive(Debug)]
pub(crate) struct Byzantine {
    others: Vec<PublicKey>,
    draw: Draw,
    next: Time,
    outputs: VecDeque<Output>,
}

impl Byzantine {
    pub(crate) fn new(others: Vec<PublicKey>, seed: u64, now: Time) -> Self {
        Self { others, draw: Draw::new(seed), next: now, outputs: VecDeque::new() }
    }

    fn lie(&mut self) {
        let nonce = self.draw.number(0..=u64::MAX);
        let ids = vec![BlobId::from_bytes(self.draw.seed()); self.draw.below(18)];
        let enough = u8::try_from(self.draw.number(0..=255)).expect("below 256");
        let output = match self.draw.below(4) {
            0 => Output::Publish(self.draw.seed().to_vec().into()),
            1 | 2 => Output::Publish(QueryMessage::Look { nonce, ids, enough }.encode().into()),
            _ => self.here(nonce),
        };
        self.outputs.push_back(output);
    }

    fn here(&mut self, nonce: u64) -> Output {
        let to = *self.draw.pick(&self.others).expect("there are others");
        let mask = |number: u64| u16::try_from(number & 0xffff).expect("16 bits");
        let held = mask(self.draw.number(0..=u64::MAX));
        let whole = mask(self.draw.number(0..=u64::MAX));
        Output::Send { to, here: QueryReply { nonce, held, whole } }
    }
}

impl Protocol for Byzantine {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        if let Input::Heard { bytes, .. } = input
            && let Ok(QueryMessage::Look { nonce, .. }) = QueryMessage::decode(&bytes)
        {
            let answer = self.here(nonce);
            self.outputs.push_back(answer);
        }
        if now >= self.next {
            self.next = now + Duration::from_millis(20);
            self.lie();
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        Some(self.next)
    }
}
