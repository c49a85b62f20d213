//! End-to-end tests of the `aether` program: its behaviour and its error messages.

mod advice;
mod api;
mod apps;
mod archives;
mod attachments;
mod backup;
mod blobs;
#[cfg(feature = "evm")]
mod chain_files;
#[cfg(feature = "evm")]
mod chain_urls;
#[cfg(feature = "evm")]
mod chain_votes;
mod closed;
mod cluster;
mod diagnostics;
mod doctor;
mod documents;
mod drain;
mod failures;
mod golden;
mod groups;
mod http_compat;
mod inspection;
mod installed;
mod jobs;
mod ledgers;
mod listeners;
mod memory;
mod metrics;
mod newcomers;
#[cfg(unix)]
mod old_copies;
mod outages;
mod overview;
mod parts;
mod pmaps;
mod presence;
mod private;
mod queues;
mod reference;
mod repair;
mod run;
mod secrets;
mod secured;
mod services;
mod settings;
mod sites;
mod spaces;
mod standing;
mod stored_forms;
mod stores;
mod support;
mod testnet;
mod topics;
mod traces;
mod typed;
mod upgrade;
mod writes;
