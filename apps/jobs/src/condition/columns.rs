//! Refusing a value that may be meant as another column, as in `paid>due`.
//!
//! Two columns can't be compared. `paid>due` is refused if the table has a column `due`; for the
//! text, write `paid>"due"`. In JSON, `paid>due` is refused for an object that has a field `due`.
//! The conditions `src=dst` and `src!=dst` are refused only for an object whose two fields are
//! equal.

use memchr::memmem;

use super::{Operand, Test};
use crate::json::{extract, text};

impl Test {
    /// Returns the value, if it could be the name of another column.
    fn word(&self) -> Option<&str> {
        let Operand::Word(word) = &self.operand else { return None };
        (!word.eq_ignore_ascii_case(&self.condition.field)).then_some(word.as_str())
    }

    fn refusal(&self, word: &str) -> String {
        format!(
            "--where {} can't compare two columns: use a --map for that, or write \"{word}\" in \
             double quotes if you mean the text",
            self.condition
        )
    }

    /// Fails if the value is one of a table's names.
    pub(crate) fn check_header(&self, names: &[String]) -> Result<(), String> {
        let is_name =
            |word: &&str| names.iter().any(|name| name.to_lowercase() == word.to_lowercase());
        self.word().filter(is_name).map_or(Ok(()), |word| Err(self.refusal(word)))
    }

    /// Fails if the value names a field of an object, and that matters for the compared `json`.
    /// It doesn't for `level=error` in a log whose errors have a field `error`.
    pub(crate) fn check_object(&self, object: &[u8], json: &str) -> Result<(), String> {
        let Some(word) = self.word() else { return Ok(()) };
        // Few objects need to be parsed again.
        let name = word.rsplit('.').next().unwrap_or(word);
        let is_word = !self.is_ordering() && text(json) == word;
        if is_word || memmem::find(object, name.as_bytes()).is_none() {
            return Ok(());
        }
        let mut found = [None];
        let other = extract(object, &[word], &mut found).ok().and(found[0]);
        let is_equal = |other| text(other) == text(json) && !matches!(json, "null" | "\"\"");
        match other {
            Some(other) if self.is_ordering() || is_equal(other) => Err(self.refusal(word)),
            _ => Ok(()),
        }
    }
}
