//! Browses a stream's messages, one page at a time.

use super::{Message, Stream, passes};
use crate::{error::Error, model::stream::check_patterns};

/// The size at which a page takes no more messages.
const FULL_PAGE_BYTES: u64 = 4 << 20;

impl Stream {
    /// Returns up to `most` messages that match a pattern, starting at sequence number `from`. The
    /// page ends early once it reaches 4 MiB. This doesn't wait for new messages, and doesn't
    /// affect consumers.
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
