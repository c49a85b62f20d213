//! Concurrently edited documents: each author's view, and convergence.

mod authors;
mod copy;
mod draft;
mod edits;
mod layers;
mod migrations;
mod refused;
mod state;
mod typed;
mod undo;
