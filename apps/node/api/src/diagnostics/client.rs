//! Client methods for the log and the audit log.

use std::time::Duration;

use reqwest::Method;

use super::{AuditKind, AuditLog, LogLevel, NewLogLevel};
use crate::client::{Client, ClientError, TIMEOUT};

impl Client {
    /// Returns what the node logs.
    pub async fn log_level(&self) -> Result<LogLevel, ClientError> {
        self.json(self.get("/v1/debug/log").timeout(TIMEOUT)).await
    }

    /// Changes what the node logs, for a time, or else until SIGHUP or a restart.
    pub async fn set_log_level(
        &self,
        filter: &str,
        time: Option<Duration>,
    ) -> Result<LogLevel, ClientError> {
        let for_seconds = time.map(|time| time.as_secs_f64());
        let new = NewLogLevel { filter: filter.to_owned(), for_seconds };
        let request = self.request(Method::PUT, &["debug", "log"], &[])?;
        self.json(request.json(&new).timeout(TIMEOUT)).await
    }

    /// Returns the node's log to the filter of its settings.
    pub async fn reset_log_level(&self) -> Result<LogLevel, ClientError> {
        self.json(self.request(Method::DELETE, &["debug", "log"], &[])?.timeout(TIMEOUT)).await
    }

    /// Returns the newest entries of the node's audit log, of one kind or of all.
    pub async fn audit_log(
        &self,
        kind: Option<AuditKind>,
        limit: usize,
    ) -> Result<AuditLog, ClientError> {
        let kind = kind.map(|kind| format!("&kind={}", kind.as_str())).unwrap_or_default();
        self.json(self.get(&format!("/v1/debug/audit?limit={limit}{kind}")).timeout(TIMEOUT)).await
    }
}
