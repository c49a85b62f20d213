//! Finds the least line of several runs, with one comparison for each level of a tree.
//!
//! Most comparisons need only two numbers, by offset-value coding (Conner, 1977): each line that
//! waits in the tree is described by how it differs from the line that beat it. On the winner's
//! path to the root that is the winner itself, and the next line of its run is encoded against it.

use std::io::Read;

use super::{
    Result,
    runs::{MAX_SHARED, RunReader, shared_bytes},
};

/// A run's current line, relative to a line that isn't greater. Of two heads with the same such
/// base, the one with the lower code has the lesser line.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Head(u64);

impl Head {
    const END: Self = Self(u64::MAX);

    /// From the highest bits: how few bytes are shared, the byte after them, and the run.
    #[inline]
    fn new(run: usize, line: &[u8], shared: usize) -> Self {
        let shared = shared.min(MAX_SHARED);
        let next = line.get(shared).filter(|_| shared < MAX_SHARED);
        let next = next.map_or(0, |byte| u64::from(*byte) + 1);
        Self(((MAX_SHARED - shared) as u64) << 48 | next << 32 | run as u64)
    }

    const fn code(self) -> u32 {
        (self.0 >> 32) as u32
    }

    const fn shared(self) -> usize {
        MAX_SHARED - (self.0 >> 48) as usize
    }

    const fn run(self) -> usize {
        self.0 as u32 as usize
    }
}

pub(super) struct Tournament<R> {
    runs: Vec<RunReader<R>>,
    /// The loser at each inner node. Node 1 is the root, and the runs follow as leaves.
    losers: Vec<Head>,
    winner: Head,
}

impl<R: Read> Tournament<R> {
    pub(super) fn new(runs: Vec<RunReader<R>>) -> Result<Self> {
        let mut tournament = Self { losers: vec![Head::END; runs.len()], runs, winner: Head::END };
        if !tournament.runs.is_empty() {
            tournament.winner = tournament.play(1)?;
        }
        Ok(tournament)
    }

    /// Returns the least line, and how many bytes it shares with the one before, up to
    /// [`MAX_SHARED`].
    #[inline]
    pub(super) fn peek(&self) -> Option<(&[u8], usize)> {
        let run = self.runs.get(self.winner.run())?;
        Some((run.line(), self.winner.shared()))
    }

    /// Drops the least line, which must exist.
    #[inline]
    pub(super) fn advance(&mut self) -> Result<()> {
        let mut node = self.runs.len() + self.winner.run();
        let mut winner = self.read(self.winner.run())?;
        while node > 1 {
            node /= 2;
            winner = self.challenge(node, winner);
        }
        self.winner = winner;
        Ok(())
    }

    /// Reads the first lines below a node, and returns the least.
    fn play(&mut self, node: usize) -> Result<Head> {
        if let Some(run) = node.checked_sub(self.runs.len()) {
            return self.read(run);
        }
        self.losers[node] = self.play(2 * node)?;
        let other = self.play(2 * node + 1)?;
        Ok(self.challenge(node, other))
    }

    #[inline]
    fn read(&mut self, run: usize) -> Result<Head> {
        let reader = &mut self.runs[run];
        Ok(reader.advance()?.map_or(Head::END, |shared| Head::new(run, reader.line(), shared)))
    }

    /// Leaves the greater line at a node, and returns the lesser.
    #[inline]
    fn challenge(&mut self, node: usize, challenger: Head) -> Head {
        let holder = self.losers[node];
        if holder.code() != challenger.code() || holder == Head::END {
            self.losers[node] = holder.max(challenger);
            return holder.min(challenger);
        }
        let [held, new] = [holder, challenger].map(|head| self.runs[head.run()].line());
        let known = holder.shared();
        let shared = known + shared_bytes(&held[known..], &new[known..]);
        let (winner, loser, line) = match held.get(shared) < new.get(shared) {
            true => (holder, challenger, new),
            false => (challenger, holder, held),
        };
        self.losers[node] = Head::new(loser.run(), line, shared);
        winner
    }
}
