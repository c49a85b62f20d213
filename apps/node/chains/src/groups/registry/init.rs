//! The registry's parameters in a group's genesis.

use aether_core::{
    Hash,
    wire::{Reader, WireError, Writer},
};

const MAGIC: &[u8; 15] = b"aether registry";

const FORMAT: u8 = 1;

/// A registry's initial parameters, stored in the group's genesis:
///
/// | bytes | field |
/// |---|---|
/// | 15 | `aether registry` |
/// | 1 | format version, 1: defines the commands and their effects |
/// | 1 or 33 | 0 if the registry starts empty; else 1 and the hash of its state's first part |
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RegistryInit {
    /// The hash of the first part of the [archive](super::archive::Archive) to restore.
    pub(crate) first_part: Option<Hash>,
}

impl RegistryInit {
    /// Encodes the parameters in the format above.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.array(MAGIC).u8(FORMAT);
        match &self.first_part {
            None => writer.u8(0),
            Some(hash) => writer.u8(1).array(hash.as_bytes()),
        };
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode).
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, RegistryInitError> {
        let mut reader = Reader::new(bytes);
        if reader.array().ok() != Some(*MAGIC) {
            return Err(RegistryInitError::BadMagic);
        }
        match reader.u8()? {
            FORMAT => {}
            form => return Err(RegistryInitError::Format { form }),
        }
        let first_part = match reader.u8()? {
            0 => None,
            _ => Some(Hash::from_bytes(reader.array()?)),
        };
        reader.end()?;
        Ok(Self { first_part })
    }
}

/// An error decoding a registry's genesis parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RegistryInitError {
    #[error("the group's genesis does not belong to a registry")]
    BadMagic,
    #[error("unsupported registry format {form}, expected 1: upgrade to a newer release")]
    Format { form: u8 },
    #[error("malformed registry parameters in the group's genesis")]
    Malformed(#[from] WireError),
}
