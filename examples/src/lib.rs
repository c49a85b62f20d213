//! Compiles the Rust examples in the README and `docs/` as doctests.
//!
//! The other files in this folder are the example programs.

#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
mod readme {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/attachments.md")]
mod attachments {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/blobs.md")]
mod blobs {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/edge-cache.md")]
mod edge_cache {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/getting-started.md")]
mod getting_started {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/groups.md")]
mod groups {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/recovery.md")]
mod recovery {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/key-value-store.md")]
mod key_value_store {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/queues.md")]
mod queues {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/own-ledger.md")]
mod own_ledger {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/sharded-maps.md")]
mod sharded_maps {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/services.md")]
mod services {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/private-spaces.md")]
mod private_spaces {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/shared-state.md")]
mod shared_state {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/sync.md")]
mod sync {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/topics.md")]
mod topics {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/tracing.md")]
mod tracing {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/versions.md")]
mod versions {}
