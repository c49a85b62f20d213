//! Every public path of the first release. This module fails to compile if one disappears.

#![allow(deprecated, unused_imports, reason = "the imports are the test")]

const _: () = {
    use crate::merkle::{Proof, leaf_hash, root};
};
const _: () = {
    use crate::wire::{Reader, WireError, Writer, count_cbor_sequence, from_cbor, to_cbor};
};
const _: () = {
    use crate::{
        BlobId, Domain, Genesis, GenesisError, Hash, Hasher, InvalidPublicKey, InvalidSignature,
        MeshId, Mode, ParseHashError, Protocol, PublicKey, SecretKey, Signature, Time,
    };
};
