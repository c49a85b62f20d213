//! The text of tickets, links and codes, which people copy and paste.
//!
//! It is a prefix that names the kind, and then the bytes and their checksum in base32 (RFC 4648,
//! section 6), in lower case and without padding. Reading ignores case, and whatever a mail program
//! has put in between: line breaks, quotation marks, and all else but letters, digits and hyphens.

use data_encoding::BASE32_NOPAD;

use crate::Domain;

/// How a kind of text shows that it is whole.
#[derive(Clone, Copy, Debug)]
pub enum Checksum {
    /// The bytes have their own proof, such as a signature.
    None,
    /// The start of the hash of the bytes, with this length.
    OfBytes(Domain, usize),
    /// The start of the hash of the prefix and the bytes, with this length.
    OfPrefixAndBytes(Domain, usize),
}

/// An error reading a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnvelopeError {
    /// The text has another prefix.
    OtherKind,
    /// The text is truncated or altered.
    Torn,
}

/// One kind of text. See the [module](self).
#[derive(Clone, Copy, Debug)]
pub struct Envelope {
    prefix: &'static str,
    checksum: Checksum,
}

impl Envelope {
    /// The prefix must be in lower case.
    pub const fn new(prefix: &'static str, checksum: Checksum) -> Self {
        Self { prefix, checksum }
    }

    /// Returns the text for some bytes.
    pub fn encode(&self, bytes: &[u8]) -> String {
        let checked = [bytes, &self.checksum_of(bytes)].concat();
        self.prefix.to_owned() + &BASE32_NOPAD.encode(&checked).to_ascii_lowercase()
    }

    /// Returns the bytes in a text.
    ///
    /// # Errors
    /// The text is of another kind, or isn't whole.
    pub fn decode(&self, text: &str) -> Result<Vec<u8>, EnvelopeError> {
        let mut text = text.to_ascii_lowercase();
        text.retain(|letter| letter.is_ascii_alphanumeric() || letter == '-');
        let digits = text.strip_prefix(self.prefix).ok_or(EnvelopeError::OtherKind)?;
        let decoded = BASE32_NOPAD.decode(digits.to_ascii_uppercase().as_bytes());
        let mut bytes = decoded.map_err(|_| EnvelopeError::Torn)?;
        let len = match self.checksum {
            Checksum::None => 0,
            Checksum::OfBytes(_, len) | Checksum::OfPrefixAndBytes(_, len) => len,
        };
        let found = bytes.split_off(bytes.len().saturating_sub(len));
        if found == self.checksum_of(&bytes) { Ok(bytes) } else { Err(EnvelopeError::Torn) }
    }

    fn checksum_of(&self, bytes: &[u8]) -> Vec<u8> {
        let (domain, prefix, len) = match self.checksum {
            Checksum::None => return Vec::new(),
            Checksum::OfBytes(domain, len) => (domain, "", len),
            Checksum::OfPrefixAndBytes(domain, len) => (domain, self.prefix, len),
        };
        domain.hasher().update(prefix.as_bytes()).update(bytes).finish().as_bytes()[..len].to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DOMAIN: Domain = Domain::new("example.org 2026 ticket v1");
    const BYTES: &[u8] = b"where the party is";
    const CHECKED: [Checksum; 2] =
        [Checksum::OfBytes(DOMAIN, 3), Checksum::OfPrefixAndBytes(DOMAIN, 4)];

    #[test]
    fn a_text_survives_a_mail() {
        for checksum in CHECKED.into_iter().chain([Checksum::None]) {
            let envelope = Envelope::new("party-", checksum);
            let text = envelope.encode(BYTES);
            let (start, end) = text.split_at(12);
            let quoted = format!("> \u{201c}{}\r\n> {end}\u{201d}.\n", start.to_uppercase());
            assert_eq!(envelope.decode(&quoted).as_deref(), Ok(BYTES));
            assert_eq!(envelope.decode(&text[1..]), Err(EnvelopeError::OtherKind));
        }
    }

    #[test]
    fn any_cut_or_typo_is_found() {
        for checksum in CHECKED {
            let envelope = Envelope::new("party-", checksum);
            let text = envelope.encode(BYTES);
            for at in "party-".len()..text.len() {
                let other = if text.as_bytes()[at] == b'a' { 'b' } else { 'a' };
                let changed = format!("{}{other}{}", &text[..at], &text[at + 1..]);
                assert_eq!(envelope.decode(&changed), Err(EnvelopeError::Torn), "{changed}");
                assert_eq!(envelope.decode(&text[..at]), Err(EnvelopeError::Torn), "{at}");
            }
        }
    }

    #[test]
    fn a_checksum_of_the_prefix_tells_kinds_apart() {
        let [party, feast] = ["party-", "feast-"].map(|prefix| Envelope::new(prefix, CHECKED[1]));
        let relabelled = party.encode(BYTES).replace("party-", "feast-");
        assert_eq!(feast.decode(&relabelled), Err(EnvelopeError::Torn));
    }
}
