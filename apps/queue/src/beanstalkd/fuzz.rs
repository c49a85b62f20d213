//! Fuzzing of the beanstalkd protocol.

use futures::FutureExt as _;
use tokio::io::BufReader;

use super::command::{Command, MAX_LINE, from_priority, is_http, parse, to_priority};
use crate::door::read_line;

/// Reads lines that arrive in small pieces, and parses them as beanstalkd's commands.
pub fn beanstalkd(data: &[u8]) {
    let mut reader = BufReader::with_capacity(7, data);
    while let Some(Ok(line)) = read_line(&mut reader, MAX_LINE).now_or_never() {
        let Some(line) = line else { continue };
        assert!(line.len() < MAX_LINE + 2);
        is_http(&line);
        if let Ok((_, Command::Put { priority, .. })) = parse(&line) {
            let level = to_priority(priority);
            assert_eq!(to_priority(from_priority(level)), level);
        }
    }
}
