//! The founding transcript, and its encoding on disk and on the wire.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::{
    Hash, MeshId, PublicKey, Signature,
    wire::{Reader, WireError, Writer},
};
use aether_light::{Genesis, GenesisError, Validators};

use super::{Draft, Intent};

/// The maximum number of statements stored: twice the maximum number of validators.
const MAX_STATEMENTS: usize = 2 * Validators::MAX;
const VERSION: u8 = 1;

/// A node's signed statement that it joins or leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Statement {
    pub(crate) key: PublicKey,
    pub(crate) intent: Intent,
    pub(crate) signature: Signature,
}

/// The signed messages of a founding, which members exchange. It only grows.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 2 | number of statements, at most 512 |
/// | 97 each | key, 1 for joined or 2 for left, signature |
/// | 1, or 67 + n | 0; or 1, length (2), the proposed genesis, the founder's signature |
/// | 2 | number of consents, at most 256 |
/// | 96 each | key, signature |
///
/// Integers are big endian.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transcript {
    /// The statements, in arrival order.
    pub(super) statements: Vec<Statement>,
    pub(super) proposal: Option<(Genesis, Signature)>,
    pub(super) consents: BTreeMap<PublicKey, Signature>,
}

impl Transcript {
    /// Returns the number of signed messages.
    pub(super) fn len(&self) -> usize {
        self.statements.len() + usize::from(self.proposal.is_some()) + self.consents.len()
    }

    pub(super) fn statement(&self, key: &PublicKey) -> Option<&Statement> {
        self.statements.iter().find(|statement| statement.key == *key)
    }

    /// Whether a statement supersedes its signer's previous one, or is the signer's first and the
    /// transcript has room for it.
    pub(super) fn is_new(&self, new: &Statement) -> bool {
        match self.statement(&new.key) {
            Some(known) => known.intent < new.intent,
            None => self.statements.len() < MAX_STATEMENTS,
        }
    }

    /// Inserts a verified statement, if it is new.
    pub(super) fn insert(&mut self, new: Statement) {
        if self.is_new(&new) {
            self.statements.retain(|statement| statement.key != new.key);
            self.statements.push(new);
        }
    }

    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let len = |len: usize| u16::try_from(len).expect("a transcript's lists fit a u16 length");
        let mut writer = Writer::default();
        writer.u8(VERSION).u16(len(self.statements.len()));
        for Statement { key, intent, signature } in &self.statements {
            writer.array(key.as_bytes()).u8(intent_tag(*intent)).array(signature.as_bytes());
        }
        match &self.proposal {
            None => writer.u8(0),
            Some((genesis, signature)) => {
                let genesis = genesis.encode().expect("the genesis was validated on receipt");
                writer.u8(1).bytes16(&genesis).array(signature.as_bytes())
            }
        };
        writer.u16(len(self.consents.len()));
        for (key, signature) in &self.consents {
            writer.array(key.as_bytes()).array(signature.as_bytes());
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else. Does not verify
    /// signatures.
    pub fn decode(bytes: &[u8]) -> Result<Self, TranscriptError> {
        let mut reader = Reader::new(bytes);
        match reader.u8()? {
            VERSION => {}
            version => return Err(TranscriptError::Version { version }),
        }
        let mut known = Self::default();
        for _ in 0..read_count(&mut reader, MAX_STATEMENTS)? {
            let key = PublicKey::from_bytes(reader.array()?);
            let intent = match reader.u8()? {
                1 => Intent::Joined,
                2 => Intent::Left,
                mark => return Err(TranscriptError::Mark { mark }),
            };
            let signature = Signature::from_bytes(reader.array()?);
            known.statements.push(Statement { key, intent, signature });
        }
        if reader.u8()? != 0 {
            let genesis = Genesis::decode(reader.bytes16(usize::from(u16::MAX))?)?;
            known.proposal = Some((genesis, Signature::from_bytes(reader.array()?)));
        }
        for _ in 0..read_count(&mut reader, Validators::MAX)? {
            let key = PublicKey::from_bytes(reader.array()?);
            known.consents.insert(key, Signature::from_bytes(reader.array()?));
        }
        reader.end()?;
        Ok(known)
    }
}

fn read_count(reader: &mut Reader<'_>, max: usize) -> Result<usize, WireError> {
    let len = usize::from(reader.u16()?);
    if len > max { Err(WireError::TooLong { len, max }) } else { Ok(len) }
}

pub(super) const fn intent_tag(intent: Intent) -> u8 {
    match intent {
        Intent::Joined => 1,
        Intent::Left => 2,
    }
}

impl Draft {
    /// Encodes the draft:
    ///
    /// | bytes | field | rule |
    /// |---|---|---|
    /// | 1 | version | 1 |
    /// | 32 | mesh | |
    /// | 2 + n | length of the name, and the name | 1 to 64 bytes of UTF-8 |
    /// | 2 | number of validators | 1 to 256 |
    /// | 32 | the founder's key | |
    /// | 2 | number of other eligible keys | at most 256; 0 if any key is eligible |
    /// | 32 each | their keys | |
    /// | 16 | nonce | |
    /// | 2 + n | application data, length-prefixed | at most 16,384 bytes |
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION).array(self.mesh.as_hash().as_bytes()).bytes16(self.name.as_bytes());
        writer.u16(self.validators).array(self.founder.as_bytes());
        writer.u16(
            u16::try_from(self.allowed.len()).expect("the number of allowed keys fits in a u16"),
        );
        for key in &self.allowed {
            writer.array(key.as_bytes());
        }
        writer.array(&self.nonce).bytes16(&self.application);
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    pub fn decode(bytes: &[u8]) -> Result<Self, TranscriptError> {
        let mut reader = Reader::new(bytes);
        match reader.u8()? {
            VERSION => {}
            version => return Err(TranscriptError::Version { version }),
        }
        let mesh = MeshId::from_hash(Hash::from_bytes(reader.array()?));
        let name = std::str::from_utf8(reader.bytes16(Genesis::MAX_NAME)?).unwrap_or_default();
        let validators = reader.u16()?;
        let is_counted = (1..=Validators::MAX).contains(&usize::from(validators));
        if name.is_empty() || !is_counted {
            return Err(TranscriptError::Draft);
        }
        let founder = PublicKey::from_bytes(reader.array()?);
        let mut allowed = BTreeSet::new();
        for _ in 0..read_count(&mut reader, Validators::MAX)? {
            allowed.insert(PublicKey::from_bytes(reader.array()?));
        }
        let (name, nonce) = (name.to_owned(), reader.array()?);
        let application = reader.bytes16(Genesis::MAX_APPLICATION)?.to_vec();
        reader.end()?;
        Ok(Self { mesh, name, validators, founder, allowed, nonce, application })
    }
}

/// An error decoding a transcript or a draft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TranscriptError {
    /// The format is unknown.
    #[error(
        "unsupported founding transcript format {version}, this release reads format 1: upgrade \
         Aether"
    )]
    Version {
        /// Its version.
        version: u8,
    },
    /// A statement has an unknown intent.
    #[error("invalid participant intent {mark} in the founding transcript: expected 1 or 2")]
    Mark {
        /// Its tag.
        mark: u8,
    },
    /// The draft is out of bounds.
    #[error("invalid group draft: expected a name of 1 to 64 bytes, and 1 to 256 validators")]
    Draft,
    /// The proposed genesis is invalid.
    #[error("the proposed genesis is invalid")]
    Genesis(#[from] GenesisError),
    /// The input is truncated or has trailing bytes.
    #[error("malformed founding transcript")]
    Malformed(#[from] WireError),
}
