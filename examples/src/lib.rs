//! Compiles the Rust examples in the README and `docs/` as doctests.
//!
//! The other files in this folder are the example programs.

#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
mod readme {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/attachments.md")]
mod attachments {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/blobs.md")]
mod blobs {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/edge-cache.md")]
mod edge_cache {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/start/first-edge.md")]
mod first_edge {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/start/first-program.md")]
mod getting_started {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/groups.md")]
mod groups {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/operations/recovery.md")]
mod recovery {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/key-value-store.md")]
mod key_value_store {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/queues.md")]
mod queues {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/own-ledger.md")]
mod own_ledger {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/sharded-maps.md")]
mod sharded_maps {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/services.md")]
mod services {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/private-spaces.md")]
mod private_spaces {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/shared-state.md")]
mod shared_state {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/sync.md")]
mod sync {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/topics.md")]
mod topics {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/operations/tracing.md")]
mod tracing {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/versions.md")]
mod versions {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/merges.md")]
mod merges {}
