//! Bounded encodings: [`Reader`] and [`Writer`] for fixed layouts, CBOR for everything else.
//!
//! No allocation is sized by a length from a remote peer: a reader returns slices of the bytes that
//! were actually received.

use minicbor::{Decode, Encode};

/// Reads a fixed layout from front to back. Integers are big endian.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Reads the next `N` bytes.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        let (head, rest) = self.rest.split_first_chunk::<N>().ok_or(WireError::TooShort)?;
        self.rest = rest;
        Ok(*head)
    }

    /// Reads the next `len` bytes.
    pub fn slice(&mut self, len: usize) -> Result<&'a [u8], WireError> {
        let (head, rest) = self.rest.split_at_checked(len).ok_or(WireError::TooShort)?;
        self.rest = rest;
        Ok(head)
    }

    /// Reads one byte.
    pub fn u8(&mut self) -> Result<u8, WireError> {
        Ok(u8::from_be_bytes(self.array()?))
    }

    /// Reads a two-byte integer.
    pub fn u16(&mut self) -> Result<u16, WireError> {
        Ok(u16::from_be_bytes(self.array()?))
    }

    /// Reads a four-byte integer.
    pub fn u32(&mut self) -> Result<u32, WireError> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    /// Reads an eight-byte integer.
    pub fn u64(&mut self) -> Result<u64, WireError> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    /// Reads a LEB128 integer: one to ten bytes of seven bits each, least significant first. Only
    /// the shortest encoding is accepted.
    pub fn varint(&mut self) -> Result<u64, WireError> {
        let mut value = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7f);
            if bits << shift >> shift != bits || (byte == 0 && shift > 0) {
                return Err(WireError::Varint);
            }
            value |= bits << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(WireError::Varint)
    }

    /// Reads up to `max` bytes with a two-byte length prefix.
    pub fn bytes16(&mut self, max: usize) -> Result<&'a [u8], WireError> {
        let len = usize::from(self.u16()?);
        if len > max {
            return Err(WireError::TooLong { len, max });
        }
        self.slice(len)
    }

    /// Consumes and returns all remaining bytes.
    pub fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.rest)
    }

    /// Fails if any unread bytes remain.
    pub fn end(self) -> Result<(), WireError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(WireError::Trailing { len: self.rest.len() })
        }
    }
}

/// Writes a fixed layout. Integers are big endian.
#[derive(Clone, Debug, Default)]
pub struct Writer {
    bytes: Vec<u8>,
}

impl From<Vec<u8>> for Writer {
    /// Creates a writer that appends to these bytes.
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes }
    }
}

impl Writer {
    /// Creates a writer with `capacity` bytes preallocated.
    pub fn with_capacity(capacity: usize) -> Self {
        Self { bytes: Vec::with_capacity(capacity) }
    }

    /// Writes one byte.
    pub fn u8(&mut self, value: u8) -> &mut Self {
        self.array(&[value])
    }

    /// Writes a two-byte integer.
    pub fn u16(&mut self, value: u16) -> &mut Self {
        self.array(&value.to_be_bytes())
    }

    /// Writes a four-byte integer.
    pub fn u32(&mut self, value: u32) -> &mut Self {
        self.array(&value.to_be_bytes())
    }

    /// Writes an eight-byte integer.
    pub fn u64(&mut self, value: u64) -> &mut Self {
        self.array(&value.to_be_bytes())
    }

    /// Writes an integer in one to ten bytes: see [`Reader::varint`].
    pub fn varint(&mut self, mut value: u64) -> &mut Self {
        while value >= 0x80 {
            self.bytes.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.u8(value.to_le_bytes()[0])
    }

    /// Writes a fixed-size array.
    pub fn array<const N: usize>(&mut self, bytes: &[u8; N]) -> &mut Self {
        self.slice(bytes)
    }

    /// Writes bytes without a length prefix. The reader must already know the length.
    pub fn slice(&mut self, bytes: &[u8]) -> &mut Self {
        self.bytes.reserve(bytes.len());
        crate::copy::pieces(bytes).for_each(|piece| self.bytes.extend_from_slice(piece));
        self
    }

    /// Writes bytes with a two-byte length prefix.
    ///
    /// # Panics
    /// If there are more than 65,535 bytes. The caller must enforce that bound.
    pub fn bytes16(&mut self, bytes: &[u8]) -> &mut Self {
        self.u16(u16::try_from(bytes.len()).expect("the caller limits the length to 65535 bytes"));
        self.slice(bytes)
    }

    /// Returns the bytes written.
    pub fn finish(self) -> Vec<u8> {
        self.bytes
    }
}

/// Encodes a value in CBOR (RFC 8949).
pub fn to_cbor<T: Encode<()>>(value: &T) -> Vec<u8> {
    minicbor::to_vec(value).expect("encoding to memory does not fail")
}

/// Decodes one CBOR item, and rejects trailing bytes.
pub fn from_cbor<'b, T: Decode<'b, ()>>(bytes: &'b [u8]) -> Result<T, WireError> {
    let mut decoder = minicbor::Decoder::new(bytes);
    let value = decoder.decode().map_err(|_| WireError::Cbor)?;
    match bytes.len() - decoder.position() {
        0 => Ok(value),
        len => Err(WireError::Trailing { len }),
    }
}

/// Counts the items in a CBOR sequence (RFC 8742), or fails if it is malformed. Uses no memory for
/// nested items, however deep.
pub fn count_cbor_sequence(bytes: &[u8]) -> Result<usize, WireError> {
    let mut decoder = minicbor::Decoder::new(bytes);
    let mut count = 0;
    while decoder.position() < bytes.len() {
        decoder.skip().map_err(|_| WireError::Cbor)?;
        count += 1;
    }
    Ok(count)
}

/// An error decoding bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// The input ended unexpectedly.
    #[error("unexpected end of input")]
    TooShort,
    /// A length exceeds its bound.
    #[error("length {len} exceeds the limit of {max}")]
    TooLong {
        /// The declared length.
        len: usize,
        /// The maximum allowed.
        max: usize,
    },
    /// The input has trailing bytes.
    #[error("{len} unexpected trailing bytes")]
    Trailing {
        /// Number of trailing bytes.
        len: usize,
    },
    /// A variable-length integer exceeds 64 bits, or isn't in its shortest form.
    #[error("invalid varint: too large, or not in its shortest form")]
    Varint,
    /// Not well-formed CBOR, or not of the expected shape.
    #[error("malformed or unexpected CBOR")]
    Cbor,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixed_layouts_round_trip() {
        let mut writer = Writer::default();
        writer.u8(1).u16(2).u32(3).u64(4).bytes16(b"five").slice(b"six");
        let bytes = writer.finish();
        let mut reader = Reader::new(&bytes);
        assert_eq!(reader.u8(), Ok(1));
        assert_eq!(reader.u16(), Ok(2));
        assert_eq!(reader.u32(), Ok(3));
        assert_eq!(reader.u64(), Ok(4));
        assert_eq!(reader.bytes16(4), Ok(&b"five"[..]));
        assert_eq!(reader.rest(), b"six");
        assert_eq!(reader.end(), Ok(()));
    }

    #[test]
    fn a_number_has_one_form_and_64_bits() {
        for value in [0, 1, 127, 128, 300, 1 << 35, u64::MAX - 1, u64::MAX] {
            let mut writer = Writer::default();
            let bytes = writer.varint(value).u8(7).clone().finish();
            let mut reader = Reader::new(&bytes);
            assert_eq!((reader.varint(), reader.rest()), (Ok(value), &[7][..]));
        }
        assert_eq!(Writer::default().varint(300).clone().finish(), [0xac, 2]);
        assert_eq!(Reader::new(&[0x80]).varint(), Err(WireError::TooShort));
        assert_eq!(Reader::new(&[0x80, 0]).varint(), Err(WireError::Varint));
        for last in [2, 0x80, 0xff] {
            let large = [&[0xff; 9][..], &[last]].concat();
            assert_eq!(Reader::new(&large).varint(), Err(WireError::Varint));
        }
    }

    #[test]
    fn lengths_are_checked_before_they_are_believed() {
        assert_eq!(
            Reader::new(&[0xff, 0xff]).bytes16(8),
            Err(WireError::TooLong { len: 65_535, max: 8 })
        );
        assert_eq!(Reader::new(&[0, 4, 1]).bytes16(8), Err(WireError::TooShort));
        assert_eq!(Reader::new(&[1]).end(), Err(WireError::Trailing { len: 1 }));
    }

    #[test]
    fn sequences_are_counted_without_recursion() {
        assert_eq!(count_cbor_sequence(&[]), Ok(0));
        assert_eq!(count_cbor_sequence(&[0x01, 0x61, b'a', 0x80]), Ok(3));
        assert_eq!(count_cbor_sequence(&[0x62, b'a']), Err(WireError::Cbor));
        // A hundred thousand nested arrays, first unterminated and then complete.
        let mut deep = vec![0x81; 100_000];
        assert_eq!(count_cbor_sequence(&deep), Err(WireError::Cbor));
        deep.push(0);
        assert_eq!(count_cbor_sequence(&deep), Ok(1));
        let endless = vec![0x9f; 100_000];
        assert_eq!(count_cbor_sequence(&endless), Err(WireError::Cbor));
    }

    #[test]
    fn cbor_refuses_what_follows() {
        let bytes = to_cbor(&7u32);
        assert_eq!(from_cbor::<u32>(&bytes), Ok(7));
        assert_eq!(from_cbor::<u32>(&[7, 7]), Err(WireError::Trailing { len: 1 }));
        assert_eq!(from_cbor::<u32>(&[0x61, b'a']), Err(WireError::Cbor));
    }
}
