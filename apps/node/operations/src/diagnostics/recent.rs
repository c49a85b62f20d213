//! The last lines of the process's log, for debug bundles.

use std::{
    collections::VecDeque,
    io,
    sync::{Mutex, PoisonError},
};

const MAX_LINES: usize = 2000;
const MAX_LINE_BYTES: usize = 2048;

static LINES: Mutex<VecDeque<Vec<u8>>> = Mutex::new(VecDeque::new());

/// A writer for the log, which writes each event by one call.
pub struct RecentLines;

impl io::Write for RecentLines {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let line = shorten(event).to_vec();
        let mut lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
        if lines.len() == MAX_LINES {
            lines.pop_front();
        }
        lines.push_back(line);
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Cuts between words, because half a secret would not be recognized as one.
fn shorten(event: &[u8]) -> &[u8] {
    let Some(head) = event.get(..MAX_LINE_BYTES) else { return event };
    &head[..head.iter().rposition(|byte| b" \"".contains(byte)).unwrap_or(0)]
}

/// Returns the lines, oldest first.
pub(super) fn lines() -> Vec<String> {
    let lines = LINES.lock().unwrap_or_else(PoisonError::into_inner).clone();
    lines.iter().map(|line| without_colors(String::from_utf8_lossy(line).trim_end())).collect()
}

/// Removes the escape sequences that the log has on a terminal, each of which ends with `m`.
fn without_colors(line: &str) -> String {
    let mut pieces = line.split('\u{1b}');
    let first = pieces.next().into_iter();
    first.chain(pieces.filter_map(|piece| Some(piece.split_once('m')?.1))).collect()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn lines_are_bounded_in_number_and_length_and_have_no_colors() {
        for number in 0..MAX_LINES {
            let line = format!("\u{1b}[32mINFO\u{1b}[0m message {number}\n");
            RecentLines.write_all(line.as_bytes()).unwrap();
        }
        RecentLines.write_all(format!("long {}", "x".repeat(9999)).as_bytes()).unwrap();
        let lines = lines();
        assert_eq!(lines.len(), MAX_LINES);
        assert_eq!((&*lines[0], &*lines[MAX_LINES - 1]), ("INFO message 1", "long"));
    }
}
