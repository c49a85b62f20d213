//! Concurrently edited documents: each author's view, and convergence.

mod authors;
mod copy;
mod device;
mod draft;
mod edits;
mod layers;
mod merges;
mod merges_generated;
mod migrations;
mod refused;
mod state;
mod typed;
mod undo;
