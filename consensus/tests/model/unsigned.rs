//! State equivalence.

use std::hash::{DefaultHasher, Hasher};

/// A hasher that ignores the parts of a validator's state that cannot affect its votes.
///
/// - **A certificate's signers**: a signer index followed by a signature. A certificate means the
///   same whoever signed it. Signers only determine where requests go and who is caught
///   equivocating, and only the Byzantine validator equivocates.
/// - **32-bit numbers**: the counts of consecutive failed views and of timer stages only lengthen
///   the next timeout, and no time passes in the model.
#[derive(Clone, Default)]
pub(crate) struct StateHasher {
    hasher: DefaultHasher,
    /// Buffered values that may precede a signature: a signer index and a signature length.
    place: Option<u16>,
    length: Option<usize>,
}

const SIGNATURE: usize = 64;

impl StateHasher {
    /// Hashes the buffered values, since no signature follows.
    fn flush(&mut self) {
        if let Some(place) = self.place.take() {
            self.hasher.write_u16(place);
        }
        if let Some(length) = self.length.take() {
            self.hasher.write_usize(length);
        }
    }
}

impl Hasher for StateHasher {
    fn write(&mut self, bytes: &[u8]) {
        let is_signature = self.length == Some(SIGNATURE) && bytes.len() == SIGNATURE;
        if is_signature && self.place.is_some() {
            (self.place, self.length) = (None, None);
            return;
        }
        self.flush();
        self.hasher.write(bytes);
    }

    fn write_u16(&mut self, number: u16) {
        self.flush();
        self.place = Some(number);
    }

    fn write_u32(&mut self, _: u32) {
        self.flush();
    }

    fn write_usize(&mut self, number: usize) {
        if self.place.is_some() && self.length.is_none() {
            self.length = Some(number);
            return;
        }
        self.flush();
        self.hasher.write_usize(number);
    }

    fn finish(&self) -> u64 {
        let mut whole = self.clone();
        whole.flush();
        whole.hasher.finish()
    }
}
