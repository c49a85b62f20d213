//! Looking through a stream's messages, a page at a time.

use super::{Message, Stream, passes};
use crate::{error::Error, model::stream::check_patterns};

/// The bytes after which a page takes no further message.
const FULL_PAGE_BYTES: u64 = 4 << 20;

impl Stream {
    /// Returns the first `most` messages from a sequence number on that match a pattern, or fewer
    /// that have 4 MiB. It waits for none, and no consumer notices.
    pub async fn messages(
        &self,
        pattern: &str,
        from: u64,
        most: usize,
    ) -> Result<Vec<Message>, Error> {
        let filters = vec![pattern.to_owned()];
        check_patterns(&filters, "")?;
        self.scan(move |rows, _, log| {
            let all = log.scan(rows, &filters, (from, u64::MAX));
            let matching = all.filter(|message| passes(&filters, &message.subject));
            let mut page = Vec::new();
            let mut bytes = 0;
            for message in matching.take(most) {
                bytes += message.size();
                page.push(message);
                if bytes >= FULL_PAGE_BYTES {
                    break;
                }
            }
            Ok(page)
        })
        .await
    }
}
