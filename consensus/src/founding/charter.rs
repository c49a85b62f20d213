//! The founder's parameters for a new group.

use std::collections::BTreeSet;

use aether_core::PublicKey;
use aether_light::{Genesis, Validators};
use aether_mesh::{BlobId, Node};

use super::{error::FoundingError, proto::Draft};

/// The parameters of a group to be [founded](crate::Group::found).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Charter {
    /// The group's name, 1 to 64 bytes.
    pub name: String,
    /// The number of validators, including the founder: 1 to 256, with a stake of 1 each.
    /// Tolerating `f` faults takes `3f + 1`.
    pub validators: u16,
    /// The other keys that may become validators. If empty, any holder of the ticket may.
    pub allowed: BTreeSet<PublicKey>,
    /// The application data of the genesis, at most 16 KiB.
    pub application: Vec<u8>,
    /// A blob of initial state that the founder will submit once the group runs. The id is only
    /// stored, atomically with the founding, until it is
    /// [cleared](crate::Memberships::clear_archive).
    pub archive: Option<BlobId>,
}

impl Charter {
    /// Creates a charter that is open to any holder of the ticket, without application data.
    pub fn new(name: impl Into<String>, validators: u16) -> Self {
        let (allowed, application) = (BTreeSet::new(), Vec::new());
        Self { name: name.into(), validators, allowed, application, archive: None }
    }

    /// Checks the bounds, and returns a draft with `node` as the founder.
    pub(crate) fn draft(&self, node: &Node, nonce: [u8; 16]) -> Result<Draft, FoundingError> {
        let Self { name, validators, allowed, application, .. } = self.clone();
        if name.is_empty() || name.len() > Genesis::MAX_NAME {
            return Err(FoundingError::Name { len: name.len() });
        }
        if !(1..=Validators::MAX).contains(&usize::from(validators)) {
            return Err(FoundingError::Validators { count: validators });
        }
        if application.len() > Genesis::MAX_APPLICATION {
            return Err(FoundingError::Application);
        }
        let (mesh, founder) = (node.mesh(), node.secret_key().public());
        let draft = Draft { mesh, name, validators, founder, allowed, nonce, application };
        let able = draft.eligible();
        if !(usize::from(validators)..=Validators::MAX).contains(&able) {
            return Err(FoundingError::Allowed { count: validators, able });
        }
        Ok(draft)
    }
}
