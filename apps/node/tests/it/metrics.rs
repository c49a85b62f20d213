//! Metrics and the port for monitoring.
