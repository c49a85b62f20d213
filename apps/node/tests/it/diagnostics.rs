//! The audit log, the log's level and debug bundles.
