//! Keys, which order the elements of a collection.

/// A collection key. Its encoding has at most 1,024 bytes and sorts like the key itself.
///
/// Integers are big endian, signed ones with the sign bit flipped, so ranges work as expected.
/// Strings are UTF-8.
pub trait Key: Sized {
    /// Encodes the key.
    fn to_key(&self) -> Vec<u8>;

    /// Decodes a key, or returns `None` if the bytes are invalid.
    fn from_key(bytes: &[u8]) -> Option<Self>;
}

/// A form in which keys of type `K` are passed: `K` itself, or `str` and `[u8]` after
/// [`Map::borrowed`](super::Map::borrowed).
pub trait AsKey<K> {
    /// Encodes the key as `K` would.
    fn key_bytes(&self) -> Vec<u8>;
}

impl<K: Key> AsKey<K> for K {
    fn key_bytes(&self) -> Vec<u8> {
        self.to_key()
    }
}

impl AsKey<String> for str {
    fn key_bytes(&self) -> Vec<u8> {
        self.as_bytes().to_vec()
    }
}

impl AsKey<Vec<u8>> for [u8] {
    fn key_bytes(&self) -> Vec<u8> {
        self.to_vec()
    }
}

impl Key for String {
    fn to_key(&self) -> Vec<u8> {
        self.as_bytes().to_vec()
    }

    fn from_key(bytes: &[u8]) -> Option<Self> {
        Self::from_utf8(bytes.to_vec()).ok()
    }
}

impl Key for Vec<u8> {
    fn to_key(&self) -> Vec<u8> {
        self.clone()
    }

    fn from_key(bytes: &[u8]) -> Option<Self> {
        Some(bytes.to_vec())
    }
}

impl<const N: usize> Key for [u8; N] {
    fn to_key(&self) -> Vec<u8> {
        self.to_vec()
    }

    fn from_key(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok()
    }
}

// XOR with `MIN` flips the sign bit of a signed integer, and leaves an unsigned one unchanged.
macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Key for $type {
            fn to_key(&self) -> Vec<u8> {
                (self ^ Self::MIN).to_be_bytes().to_vec()
            }

            fn from_key(bytes: &[u8]) -> Option<Self> {
                Some(Self::from_be_bytes(bytes.try_into().ok()?) ^ Self::MIN)
            }
        }
    )*};
}

integers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keys_round_trip_and_sort_as_their_bytes_do(one: u32, other: u32, text: String) {
            prop_assert_eq!(one.cmp(&other), one.to_key().cmp(&other.to_key()));
            prop_assert_eq!(u32::from_key(&one.to_key()), Some(one));
            prop_assert_eq!(String::from_key(&text.to_key()), Some(text));
        }
    }

    #[test]
    fn signed_keys_round_trip_and_sort_by_value() {
        let keys = [i64::MIN, -256, -1, 0, 1, 256, i64::MAX];
        assert!(keys.is_sorted_by_key(Key::to_key));
        assert_eq!(keys.map(|key| i64::from_key(&key.to_key())), keys.map(Some));
        assert_eq!([(-2_i16).to_key(), 258_u16.to_key()], [[0x7f, 0xfe], [1, 2]]);
    }

    #[test]
    fn bytes_of_another_type_are_no_key() {
        assert_eq!(u32::from_key(&[1, 2, 3]), None);
        assert_eq!(String::from_key(&[0xff]), None);
        assert_eq!(<[u8; 2]>::from_key(&[1]), None);
    }
}
