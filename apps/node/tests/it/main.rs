//! End-to-end tests of the `aether` program: its behaviour and its error messages.

mod api;
mod archives;
mod blobs;
mod closed;
mod cluster;
mod doctor;
mod documents;
mod failures;
mod golden;
mod groups;
mod http_compat;
mod jobs;
mod ledgers;
mod listeners;
#[cfg(target_os = "linux")]
mod memory;
mod newcomers;
mod outages;
mod pmaps;
mod presence;
mod queues;
mod reference;
mod released;
mod repair;
mod run;
mod secured;
mod services;
mod settings;
mod sites;
mod spaces;
mod stores;
mod support;
mod testnet;
mod topics;
mod writes;
