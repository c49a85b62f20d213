//! The line by which another machine joins.
//!
//! A line names a member and holds a random code, but not the secret. On a stream `join/1`, the
//! newcomer sends the code as one frame. The member answers with a CBOR [`Welcome`], or with null.

use std::{collections::VecDeque, time::Duration};

use aether_core::{
    Domain, Hash, Time,
    wire::{from_cbor, to_cbor},
};
use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use minicbor::{
    Decode, Encode,
    bytes::{ByteArray, ByteVec},
};

use super::secret_file::random_bytes;
use crate::access::{
    TokenError,
    proto::token::{JOIN, armor, unarmor},
};

const CODE: Domain = Domain::new("aether 2027-01 join code v1");

/// How long an unused line works.
const LIFETIME: Duration = Duration::from_secs(3600);
/// Maximum unused lines of a node. A further one ends the oldest.
const MAX_LINES: usize = 256;
const MAX_ADDRESSES: usize = 8;
const MAX_LEN: usize = 4096;

#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Line {
    #[n(0)]
    pub(crate) mesh: String,
    #[n(1)]
    peer: ByteVec,
    #[n(2)]
    addresses: Vec<ByteVec>,
    #[n(3)]
    pub(crate) code: ByteArray<16>,
}

/// What a newcomer gets for its code.
#[derive(Encode, Decode)]
#[cbor(map)]
pub(crate) struct Welcome {
    #[n(0)]
    pub(crate) secret: String,
    /// The addresses of further members, in case that the inviter is off at the first start.
    #[n(1)]
    pub(crate) members: Vec<String>,
}

impl Line {
    pub(crate) const STREAM: &str = "join/1";

    /// Creates a line with a new code. The addresses have no peer id.
    pub(crate) fn new(mesh: &str, peer: PeerId, addresses: &[Multiaddr]) -> Self {
        let addresses = addresses.iter().take(MAX_ADDRESSES);
        Self {
            mesh: mesh.to_owned(),
            peer: peer.to_bytes().into(),
            addresses: addresses.map(|address| address.to_vec().into()).collect(),
            code: random_bytes().into(),
        }
    }

    pub(crate) fn to_text(&self) -> String {
        armor(JOIN, &to_cbor(self))
    }

    /// Returns the line, and the member that has made it.
    pub(crate) fn parse(text: &str) -> Result<(Self, PeerId), TokenError> {
        let line: Self = from_cbor(&unarmor(JOIN, text, MAX_LEN)?)?;
        let peer = PeerId::from_bytes(&line.peer).map_err(|_| TokenError::Addresses)?;
        Ok((line, peer))
    }

    pub(crate) fn addresses(&self, peer: PeerId) -> Vec<Multiaddr> {
        let all =
            self.addresses.iter().filter_map(|bytes| Multiaddr::try_from(bytes.to_vec()).ok());
        all.map(|address| address.with(Protocol::P2p(peer))).collect()
    }
}

/// A node's unused lines: the hashes of their codes, each with its end. The clock is monotonic.
#[derive(Debug, Default)]
pub(crate) struct Lines(VecDeque<(Hash, Time)>);

impl Lines {
    pub(crate) fn add(&mut self, line: &Line, now: Time) {
        if self.0.len() >= MAX_LINES {
            self.0.pop_front();
        }
        self.0.push_back((CODE.hash(line.code.as_slice()), now + LIFETIME));
    }

    /// Uses a code up, and returns whether it was valid.
    pub(crate) fn take(&mut self, code: &[u8], now: Time) -> bool {
        let hash = CODE.hash(code);
        let found = self.0.iter().position(|(known, end)| *known == hash && now < *end);
        found.and_then(|at| self.0.remove(at)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line() -> Line {
        Line::new("aether", PeerId::random(), &["/ip4/192.0.2.1/tcp/4001".parse().unwrap()])
    }

    #[test]
    fn a_line_works_once_within_an_hour() {
        let [used, late, foreign] = [line(), line(), line()];
        let mut lines = Lines::default();
        lines.add(&used, Time::ZERO);
        lines.add(&late, Time::ZERO);
        let mut take = |line: &Line, after| lines.take(line.code.as_slice(), Time::ZERO + after);
        assert!(!take(&foreign, Duration::ZERO));
        assert!(take(&used, LIFETIME / 2));
        assert!(!take(&used, LIFETIME / 2));
        assert!(!take(&late, LIFETIME));
    }

    #[test]
    fn a_wrapped_line_parses_and_a_cut_one_does_not() {
        let line = line();
        let text = line.to_text();
        let wrapped = format!(" {}\r\n{}\n", &text[..40], &text[40..]);
        assert!(Line::parse(&wrapped).unwrap().0 == line);
        assert!((0..text.len()).all(|cut| Line::parse(&text[..cut]).is_err()));
    }
}
