//! What members send each other, and when a round is over.

mod board;
mod bookmark;
mod bookmarks;
mod frame;
mod rounds;
#[cfg(test)]
mod tests;

pub use self::{
    board::{Board, Cursor, Held},
    bookmark::Bookmark,
    bookmarks::{Bookmarks, MAX_BOOKMARKS},
    frame::{Frame, MAX_FRAME, MAX_TRANSACTION},
    rounds::Rounds,
};

/// The id of a transaction or an account, as its mempool defines it.
pub type Id = [u8; 32];
