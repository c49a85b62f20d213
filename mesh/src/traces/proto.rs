//! The trace context, and its text and binary forms.

use std::fmt;

use data_encoding::HEXLOWER;

const SAMPLED: u8 = 1;

/// A trace context: `traceparent` of W3C Trace Context, section 3.2, version 00.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trace {
    /// The trace id, not all zero.
    pub trace: [u8; 16],
    /// The caller's span id, not all zero.
    pub span: [u8; 8],
    /// Trace flags. Bit 0 is set if the caller samples the trace.
    pub flags: u8,
}

impl Trace {
    /// The name of the header that carries a context.
    pub const HEADER: &str = "traceparent";

    /// Parses a `traceparent` header value. Returns `None` for an invalid one, which the standard
    /// says to ignore.
    pub fn parse(header: impl AsRef<[u8]>) -> Option<Self> {
        let mut fields = header.as_ref().trim_ascii().split(|byte| *byte == b'-');
        let [version] = from_hex(fields.next()?)?;
        let trace = from_hex(fields.next()?)?;
        let span = from_hex(fields.next()?)?;
        let [flags] = from_hex(fields.next()?)?;
        // A later version may have more fields (section 3.2.4).
        let is_known = version != 0xff && (version > 0 || fields.next().is_none());
        Self { trace, span, flags }.if_valid().filter(|_| is_known)
    }

    /// Whether the trace is being recorded.
    pub const fn is_sampled(&self) -> bool {
        self.flags & SAMPLED != 0
    }

    /// Returns this context with the sampled flag set or cleared.
    #[must_use]
    pub const fn with_sampled(self, is_sampled: bool) -> Self {
        let flags = if is_sampled { self.flags | SAMPLED } else { self.flags & !SAMPLED };
        Self { flags, ..self }
    }

    pub(crate) fn to_bytes(self) -> [u8; 25] {
        let mut bytes = [0; 25];
        bytes[..16].copy_from_slice(&self.trace);
        bytes[16..24].copy_from_slice(&self.span);
        bytes[24] = self.flags;
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8; 25]) -> Option<Self> {
        let (trace, rest) = bytes.split_first_chunk()?;
        let (span, _) = rest.split_first_chunk()?;
        Self { trace: *trace, span: *span, flags: bytes[24] }.if_valid()
    }

    /// Returns `None` if an id is all zeros, which is invalid (sections 3.2.2.3 and 3.2.2.4).
    fn if_valid(self) -> Option<Self> {
        (self.trace != [0; 16] && self.span != [0; 8]).then_some(self)
    }
}

fn from_hex<const N: usize>(text: &[u8]) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    (text.len() == 2 * N && HEXLOWER.decode_mut(text, &mut bytes).is_ok()).then_some(bytes)
}

/// Formats the context as a `traceparent` header value.
impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = |bytes| HEXLOWER.encode(bytes);
        write!(f, "00-{}-{}-{:02x}", hex(&self.trace), hex(&self.span), self.flags)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const IDS: &str = "4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7";

    #[test]
    fn a_header_round_trips() {
        let header = format!("00-{IDS}-01");
        let trace = Trace::parse(format!(" {header}\t")).unwrap();
        assert!(trace.is_sampled());
        assert_eq!(trace.to_string(), header);
        assert_eq!(trace.with_sampled(false).to_string(), format!("00-{IDS}-00"));
    }

    #[test]
    fn only_a_later_version_may_have_more_fields() {
        assert!(Trace::parse(format!("01-{IDS}-01-more")).is_some());
        assert_eq!(Trace::parse(format!("00-{IDS}-01-more")), None);
    }

    #[test]
    fn invalid_headers_are_ignored() {
        let headers = [
            String::new(),
            format!("00-{IDS}"),
            format!("00-{IDS}-1"),
            format!("ff-{IDS}-01"),
            format!("00-{}-01", IDS.to_uppercase()),
            format!("00-{}-00f067aa0ba902b7-01", "0".repeat(32)),
            format!("00-{}-{}-01", "1".repeat(32), "0".repeat(16)),
        ];
        for header in headers {
            assert_eq!(Trace::parse(&header), None, "{header}");
        }
    }

    proptest! {
        #[test]
        fn parsing_never_panics(header in "(00-)?[0-9a-gé-]{0,60}") {
            let _ = Trace::parse(header);
        }
    }
}
