//! The node's features. Each feature uses the same file layout, and omits the files that it doesn't
//! need:
//!
//! | file | content |
//! |---|---|
//! | NAME.rs | its state, and its [`Feature`](crate::feature::Feature) |
//! | types.rs | the JSON types of its routes |
//! | routes.rs | its route table and handlers |
//! | client.rs | its methods of [`Client`](crate::Client) |
//! | cli.rs, commands.rs | the arguments of its commands, and what they do |
//! | config.rs | its sections of the settings |
//!
//! # Source layout
//!
//! Each feature imports only from features listed above it in this table.
//!
//! | module | feature |
//! |---|---|
//! | `node` | status, peers, health and diagnosis |
//! | `traces` | exporting traces by OTLP |
//! | `access` | closed meshes and API tokens |
//! | `topics` | publish and subscribe |
//! | `services` | calls to other nodes |
//! | `blobs` | content-addressed storage |
//! | `spaces` | replicated state that converges, and its maps |
//! | `documents` | texts and presence in spaces |
//! | `pmaps` | partitioned maps |
//! | `groups` | Byzantine consensus, with a registry |
//! | `ledgers` | accounts and tokens in a group, and the explorer |
//! | `evm` | chains that run Solidity contracts, with Ethereum's JSON-RPC |
//! | `apps` | web apps: their origins, grants and visitors |
//! | `kv` | key-value stores and sharded maps |
//! | `queues` | the broker's tasks and streams |
//! | `jobs` | MapReduce |
//! | `pipelines` | filters and windows over streams |
//! | `sites` | the edge cache |
//! | `maintenance` | starting the mesh node; `key`, `config`, `doctor`, `drain` and `repair` |
//! | `backup` | saving and restoring a whole node |
//! | `upgrade` | what earlier releases can do with the data folder |
//! | `metrics` | the list of metrics, their last hour, and the port for monitoring |
//! | `diagnostics` | the audit log, the log's level, and debug bundles |
//! | `overview` | the whole mesh, gathered from its nodes |
//! | `dashboard` | the pages that show it |
//! | `testnet` | a cluster on this machine |

pub(crate) mod access;
pub(crate) mod apps;
pub(crate) mod backup;
pub(crate) mod blobs;
pub(crate) mod dashboard;
pub(crate) mod diagnostics;
pub(crate) mod documents;
#[cfg(feature = "evm")]
pub(crate) mod evm;
pub(crate) mod groups;
pub(crate) mod jobs;
pub(crate) mod kv;
pub(crate) mod ledgers;
pub(crate) mod maintenance;
pub(crate) mod metrics;
pub(crate) mod node;
pub(crate) mod overview;
pub(crate) mod pipelines;
pub(crate) mod pmaps;
pub(crate) mod queues;
pub(crate) mod services;
pub(crate) mod sites;
pub(crate) mod spaces;
pub(crate) mod testnet;
pub(crate) mod topics;
pub(crate) mod traces;
pub(crate) mod upgrade;
