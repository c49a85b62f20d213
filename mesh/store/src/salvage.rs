//! Scans that skip over corruption.
//!
//! The engine fails every scan that reaches a corrupt table block, so later rows aren't reached. A
//! failed scan can't be resumed either: it would return old values for keys whose newest ones are
//! unreadable. So each failure starts a new scan at the nearest key from which one succeeds, found
//! by exponential search and then bisection.

use std::ops::Bound;

use crate::{Keyspace, ReadError, Scan, Slice};

/// Number of leading key bytes that the search treats as an integer.
const WIDTH: usize = 64;
/// Number of bits by which each search step grows.
const STRIDE: usize = 4;
/// Number of bisections that refine the last search step. This limits how much of the key range
/// next to the corrupt rows is skipped along with them.
const BISECTIONS: usize = 16;

/// An ordered iterator over the readable rows in part of a corrupted keyspace; see
/// [`Keyspace::salvage`].
#[derive(Debug)]
pub struct Salvage {
    keyspace: Keyspace,
    /// `None` once the iterator is exhausted.
    scan: Option<Scan>,
    /// The exclusive upper bound, if any.
    below: Option<Vec<u8>>,
    last: Vec<u8>,
}

impl Keyspace {
    /// Scans the readable keys that start with `prefix`, and their values. Yields one error for
    /// each corrupt value and each key range that the engine can't read, then continues after it.
    ///
    /// Each such range costs a few hundred reads. The keyspace must not be written meanwhile.
    pub fn salvage(&self, prefix: &[u8]) -> Salvage {
        let below = prefix_end(prefix);
        let scan = Some(scan(self, Bound::Included(prefix), below.as_deref()));
        Salvage { keyspace: self.clone(), scan, below, last: prefix.to_vec() }
    }
}

impl Iterator for Salvage {
    type Item = Result<(Slice, Slice), ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        let item = self.scan.as_mut()?.next();
        match &item {
            Some(Ok((key, _))) => self.last = key.to_vec(),
            Some(Err(ReadError::Corrupt { key, .. })) => self.last.clone_from(key),
            Some(Err(_)) => self.skip_damage(),
            None => self.scan = None,
        }
        item
    }
}

impl Salvage {
    /// Restarts the scan at the nearest readable key after the last one.
    fn skip_damage(&mut self) {
        let (mut bad, mut good, mut bits) = (widen(&self.last), None, 0);
        while bits < WIDTH * 8 {
            let Some(at) = add_pow2(&bad, bits) else { break };
            if self.is_readable(&at) {
                good = Some(at);
                break;
            }
            bits += STRIDE;
        }
        let Some(mut good) = good else {
            self.scan = None;
            return;
        };
        if bits > 0 {
            bad = add_pow2(&bad, bits - STRIDE).unwrap_or(bad);
        }
        for _ in 0..BISECTIONS {
            let middle = midpoint(&bad, &good);
            match self.is_readable(&middle) {
                true => good = middle,
                false => bad = middle,
            }
        }
        self.scan = Some(self.scan_from(&good));
    }

    fn scan_from(&self, key: &[u8]) -> Scan {
        scan(&self.keyspace, Bound::Included(key), self.below.as_deref())
    }

    /// Whether a scan from `key` yields a row or reaches the end.
    fn is_readable(&self, key: &[u8]) -> bool {
        let is_ahead = key > &self.last[..];
        is_ahead
            && match self.scan_from(key).next() {
                Some(item) => !matches!(item, Err(ReadError::Engine { .. })),
                None => true,
            }
    }
}

fn scan(keyspace: &Keyspace, from: Bound<&[u8]>, below: Option<&[u8]>) -> Scan {
    keyspace.range::<&[u8]>((from, below.map_or(Bound::Unbounded, Bound::Excluded)))
}

/// Returns the first key after all keys that start with `prefix`, if there is one.
fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut key = prefix[..=last].to_vec();
    key[last] += 1;
    Some(key)
}

fn widen(key: &[u8]) -> [u8; WIDTH] {
    let mut wide = [0; WIDTH];
    let len = key.len().min(WIDTH);
    wide[..len].copy_from_slice(&key[..len]);
    wide
}

/// Adds 2 to the power of `bits` to `number`. Returns `None` on overflow.
fn add_pow2(number: &[u8; WIDTH], bits: usize) -> Option<[u8; WIDTH]> {
    let mut sum = *number;
    let mut carry = 1 << (bits % 8);
    for byte in sum[..WIDTH - bits / 8].iter_mut().rev() {
        let (more, is_over) = byte.overflowing_add(carry);
        *byte = more;
        if !is_over {
            return Some(sum);
        }
        carry = 1;
    }
    None
}

/// Returns the midpoint, rounded down.
fn midpoint(low: &[u8; WIDTH], high: &[u8; WIDTH]) -> [u8; WIDTH] {
    // The sum has an extra bit, which halving removes again.
    let mut sums = [0_u16; WIDTH];
    let mut carry = 0;
    for (at, sum) in sums.iter_mut().enumerate().rev() {
        *sum = u16::from(low[at]) + u16::from(high[at]) + carry;
        carry = *sum >> 8;
        *sum &= 0xff;
    }
    let mut middle = [0; WIDTH];
    for (byte, sum) in middle.iter_mut().zip(sums) {
        let whole = carry << 8 | sum;
        *byte = u8::try_from(whole >> 1).unwrap_or(u8::MAX);
        carry = whole & 1;
    }
    middle
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn number(last: u128) -> [u8; WIDTH] {
        let mut wide = [0; WIDTH];
        wide[WIDTH - 16..].copy_from_slice(&last.to_be_bytes());
        wide
    }

    #[test]
    fn what_lies_behind_a_prefix_is_found() {
        assert_eq!(prefix_end(b""), None);
        assert_eq!(prefix_end(b"\xff\xff"), None);
        assert_eq!(prefix_end(b"a").unwrap(), b"b");
        assert_eq!(prefix_end(b"a\xff").unwrap(), b"b");
    }

    #[test]
    fn what_is_too_large_is_no_number() {
        assert_eq!(add_pow2(&[u8::MAX; WIDTH], 0), None);
        assert_eq!(add_pow2(&widen(&[0x80]), WIDTH * 8 - 1), None);
        assert_eq!(add_pow2(&[0; WIDTH], WIDTH * 8 - 1), Some(widen(&[0x80])));
    }

    proptest! {
        #[test]
        fn numbers_are_added_and_halved(
            low in any::<u64>(), more in any::<u64>(), bits in 0..100_usize,
        ) {
            let (low, high) = (u128::from(low), u128::from(low) + u128::from(more));
            prop_assert_eq!(add_pow2(&number(low), bits), Some(number(low + (1 << bits))));
            prop_assert_eq!(midpoint(&number(low), &number(high)), number((low + high) / 2));
            let top = [&[0xff; WIDTH - 16][..], &high.to_be_bytes()].concat();
            let top = top.try_into().unwrap();
            prop_assert_eq!(midpoint(&top, &top), top);
        }
    }
}
