//! Traces and their export.
