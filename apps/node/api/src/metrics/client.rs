//! Client methods for metrics.

use super::MetricsHistory;
use crate::client::{Client, ClientError, TIMEOUT};

impl Client {
    /// Returns the samples of the last hour that are newer than `since`, in seconds since 1970.
    pub async fn metrics_history(&self, since: u64) -> Result<MetricsHistory, ClientError> {
        self.json(self.get(&format!("/v1/metrics/history?since={since}")).timeout(TIMEOUT)).await
    }
}
