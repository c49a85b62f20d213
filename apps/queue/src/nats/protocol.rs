//! Parser and encoder for the NATS text protocol.
//!
//! Routes use the same protocol in both directions: `SUB` and `UNSUB` announce a server's
//! subscriptions, `CONNECT` announces its address and broker, and `PING` and `PONG` work as usual.
//!
//! Messages on a route use their own verb: `RPUB subject [reply] groups headers total`. It is like
//! `HPUB`, but the headers are preceded by a list of `groups` bytes. That list names the queue
//! groups to deliver to, in ascending order, each followed by a space. The empty name stands for
//! plain subscribers. `APUB subject alias reply groups headers total` is a delivery from a stream.

use std::io::Write as _;

use crate::limits::MAX_PAYLOAD;

/// The maximum size of a message on a route. Server replies may exceed the limit for clients.
const MAX_ROUTED: usize = 8 << 20;
/// The maximum length of a client's control line.
const MAX_LINE: usize = 4096;
/// The maximum size of a list of queue groups.
const MAX_GROUPS: u64 = 32 << 20;

/// A protocol error. Clients match on these texts, and some stop reconnecting on an unknown one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("Unknown Protocol Operation")]
    Unknown,
    #[error("Maximum Payload Violation")]
    LargePayload,
    #[error("maximum control line exceeded")]
    LongLine,
    #[error("Authorization Violation")]
    Unauthorized,
    #[error("Authentication Timeout")]
    LateCredentials,
    #[error("Stale Connection")]
    Stale,
    /// nats-server has no out-of-memory error. This text makes clients try another server.
    #[error("maximum connections exceeded")]
    NoMemory,
    #[error("Invalid Subject")]
    InvalidSubject,
    #[error("Invalid Publish Subject")]
    InvalidPublish,
    #[error("maximum subscriptions exceeded")]
    ManySubscriptions,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Message<'a> {
    pub(super) subject: &'a [u8],
    /// The subject shown to clients, if it differs from the one used for routing. A message with an
    /// alias always has a `reply`.
    pub(super) alias: Option<&'a [u8]>,
    pub(super) reply: Option<&'a [u8]>,
    pub(super) headers: &'a [u8],
    pub(super) payload: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Op<'a> {
    Connect { json: &'a [u8] },
    Ping,
    Pong,
    Subscribe { pattern: &'a [u8], queue: Option<&'a [u8]>, sid: &'a [u8] },
    Unsubscribe { sid: &'a [u8], after: u64 },
    Publish { message: Message<'a>, groups: &'a [u8] },
}

/// An operation and its length in bytes, or `None` if the input is incomplete.
type Parsed<'a> = Result<Option<(Op<'a>, usize)>, Refusal>;

fn number(digits: &[u8]) -> Result<u64, Refusal> {
    let add = |sum: u64, digit: &u8| {
        let digit = char::from(*digit).to_digit(10)?;
        Some(sum.saturating_mul(10).saturating_add(digit.into()))
    };
    digits.iter().try_fold(0, add).ok_or(Refusal::Unknown)
}

/// Parses the first operation.
pub(super) fn parse(bytes: &[u8], is_route: bool) -> Parsed<'_> {
    // Forwarding adds fields to a client's control line, so routes get a higher limit.
    let max_line = if is_route { 2 * MAX_LINE } else { MAX_LINE };
    let Some(end) = bytes.iter().take(max_line + 2).position(|byte| *byte == b'\n') else {
        return if bytes.len() < max_line + 2 { Ok(None) } else { Err(Refusal::LongLine) };
    };
    let line = bytes[..end].trim_ascii();
    let rest = &bytes[end + 1..];
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let verb = words.next().unwrap_or_default();
    let is = |name: &str| verb.eq_ignore_ascii_case(name.as_bytes());
    let max_total = if is_route { MAX_ROUTED } else { MAX_PAYLOAD };
    let parse_body = |head, sizes: [&[u8]; 3]| publication(head, sizes, rest, end + 1, max_total);
    let head = |subject, reply| Message { subject, reply, ..Message::default() };
    let op = match [(); 7].map(|()| words.next()) {
        [Some(subject), Some(a), b, None, ..] if is("PUB") => {
            let (reply, total) = b.map_or((None, a), |total| (Some(a), total));
            return parse_body(head(subject, reply), [b"0", b"0", total]);
        }
        [Some(subject), Some(a), Some(b), c, None, ..] if is("HPUB") => {
            let (reply, headers, total) = c.map_or((None, a, b), |total| (Some(a), b, total));
            return parse_body(head(subject, reply), [b"0", headers, total]);
        }
        [Some(subject), Some(a), Some(b), Some(c), d, None, _] if is("RPUB") && is_route => {
            let (reply, sizes) = d.map_or((None, [a, b, c]), |total| (Some(a), [b, c, total]));
            return parse_body(head(subject, reply), sizes);
        }
        [Some(to), alias, reply, Some(a), Some(b), Some(c), None] if is("APUB") && is_route => {
            return parse_body(Message { alias, ..head(to, reply) }, [a, b, c]);
        }
        [Some(pattern), Some(a), b, None, ..] if is("SUB") => {
            let (queue, sid) = b.map_or((None, a), |sid| (Some(a), sid));
            Op::Subscribe { pattern, queue, sid }
        }
        [Some(sid), after, None, ..] if is("UNSUB") => {
            Op::Unsubscribe { sid, after: after.map_or(Ok(0), number)? }
        }
        _ if is("PING") => Op::Ping,
        _ if is("PONG") => Op::Pong,
        _ => match line.split_at_checked("CONNECT".len()) {
            Some((verb, json)) if verb.eq_ignore_ascii_case(b"CONNECT") => Op::Connect { json },
            _ => return Err(Refusal::Unknown),
        },
    };
    Ok(Some((op, end + 1)))
}

/// Parses the message body in `rest`, which follows a control line of `line_len` bytes.
fn publication<'a>(
    head: Message<'a>,
    [groups, headers, total]: [&[u8]; 3],
    rest: &'a [u8],
    line_len: usize,
    max_total: usize,
) -> Parsed<'a> {
    let groups = number(groups)?;
    let headers = number(headers)?;
    let total = number(total)?;
    if total > max_total as u64 || groups > MAX_GROUPS {
        return Err(Refusal::LargePayload);
    } else if headers > total {
        return Err(Refusal::Unknown);
    }
    let Some((content, after)) = rest.split_at_checked((groups + total) as usize) else {
        return Ok(None);
    };
    let ending = match after {
        [] | [b'\r'] => return Ok(None),
        [b'\r', b'\n', ..] => 2,
        [b'\n', ..] => 1,
        _ => return Err(Refusal::Unknown),
    };
    let (groups, message) = content.split_at(groups as usize);
    let (headers, payload) = message.split_at(headers as usize);
    let message = Message { headers, payload, ..head };
    Ok(Some((Op::Publish { message, groups }, line_len + content.len() + ending)))
}

/// Appends a control line: the words that aren't empty, then the numbers.
pub(super) fn write_line(out: &mut Vec<u8>, words: &[&[u8]], numbers: &[usize]) {
    for word in words.iter().filter(|word| !word.is_empty()) {
        out.extend_from_slice(word);
        out.push(b' ');
    }
    for number in numbers {
        // Writing to memory can't fail.
        let _ = write!(out, "{number} ");
    }
    out.pop();
    out.extend_from_slice(b"\r\n");
}

impl Message<'_> {
    /// Appends the message for a client's subscription.
    pub(super) fn write_to_client(&self, out: &mut Vec<u8>, sid: &[u8], takes_headers: bool) {
        let reply = self.reply.unwrap_or_default();
        let len = self.payload.len();
        let subject = self.alias.unwrap_or(self.subject);
        if takes_headers && !self.headers.is_empty() {
            let sizes = [self.headers.len(), self.headers.len() + len];
            write_line(out, &[b"HMSG", subject, sid, reply], &sizes);
            out.extend_from_slice(self.headers);
        } else {
            write_line(out, &[b"MSG", subject, sid, reply], &[len]);
        }
        out.extend_from_slice(self.payload);
        out.extend_from_slice(b"\r\n");
    }

    /// Appends the message for the given queue groups on another server.
    pub(super) fn write_to_route(&self, out: &mut Vec<u8>, groups: &[u8]) {
        let Self { subject, alias, reply, headers, payload } = *self;
        let sizes = [groups.len(), headers.len(), headers.len() + payload.len()];
        let (verb, alias) = alias.map_or((b"RPUB", &[][..]), |alias| (b"APUB", alias));
        write_line(out, &[verb, subject, alias, reply.unwrap_or_default()], &sizes);
        [groups, headers, payload, b"\r\n"].iter().for_each(|part| out.extend_from_slice(part));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn whole(text: &str) -> Result<Op<'_>, Refusal> {
        let (op, len) = parse(text.as_bytes(), false)?.expect("the operation is complete");
        assert_eq!(len, text.len(), "{text}");
        assert!((0..len).all(|cut| parse(&text.as_bytes()[..cut], false) == Ok(None)), "{text}");
        Ok(op)
    }

    #[test]
    fn parses_client_operations() {
        let empty = Message { subject: b"a", ..Message::default() };
        let publish = |message| Op::Publish { message, groups: b"" };
        let request = Message { reply: Some(b"r"), payload: b"\r\n", ..empty };
        for (text, op) in [
            ("PUB a  0\r\n\r\n", publish(empty)),
            ("pub\ta r 2\n\r\n\n", publish(request)),
            ("HPUB a r 0 2\r\n\r\n\r\n", publish(request)),
            ("HPUB a 1 1\r\nh\r\n", publish(Message { headers: b"h", ..empty })),
            ("SUB x  2\r\n", Op::Subscribe { pattern: b"x", queue: None, sid: b"2" }),
            ("SUB x q 2\r\n", Op::Subscribe { pattern: b"x", queue: Some(b"q"), sid: b"2" }),
            ("UNSUB 1 \r\n", Op::Unsubscribe { sid: b"1", after: 0 }),
            ("UNSUB 1 5\r\n", Op::Unsubscribe { sid: b"1", after: 5 }),
            ("connect{}\r\n", Op::Connect { json: b"{}" }),
            ("Ping\n", Op::Ping),
        ] {
            assert_eq!(whole(text), Ok(op));
        }
    }

    #[test]
    fn rejects_malformed_input_without_waiting_for_more() {
        for (text, refusal) in [
            ("GET / HTTP/1.1\r\n", Refusal::Unknown),
            ("PUB a -1\r\n", Refusal::Unknown),
            ("PUB a b c 1\r\n", Refusal::Unknown),
            ("PUB a 1\r\nab", Refusal::Unknown),
            ("HPUB a 2 1\r\n", Refusal::Unknown),
            ("PUB a 1048577\r\n", Refusal::LargePayload),
            ("PUB a 99999999999999999999999\r\n", Refusal::LargePayload),
            (&"x".repeat(MAX_LINE + 2), Refusal::LongLine),
        ] {
            assert_eq!(whole(text), Err(refusal), "{text}");
        }
    }

    proptest! {
        #[test]
        fn messages_round_trip_through_the_route_format(
            text in "([AHR]?PUB|SUB|UNSUB)([ \t\r]{1,2}[0-3a\u{b}\u{e9}]){0,6}\r?\n[a\r\n]{0,8}",
        ) {
            let parsed = parse(text.as_bytes(), true);
            if let Ok(Some((op @ Op::Publish { message, groups }, _))) = parsed {
                let mut routed = Vec::new();
                message.write_to_route(&mut routed, groups);
                prop_assert_eq!(parse(&routed, true), Ok(Some((op, routed.len()))));
            }
        }

        #[test]
        fn no_input_panics(bytes: Vec<u8>) {
            let parsed = parse(&bytes, true).ok().flatten();
            prop_assert!(parsed.is_none_or(|(_, len)| len <= bytes.len()));
        }
    }
}
