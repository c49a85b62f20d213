//! Recovery words.

use std::{fmt, str::FromStr};

use aether_core::{Domain, SecretKey};
use aether_mesh::{PeerId, identity};
use bip39::{Language, Mnemonic};

use super::{code::random_secret, error::Result};

const PERSON: Domain = Domain::new("aether 2027-01 person key v1");
const COUNT: usize = 12;

/// The twelve words from which a person's key follows. Whoever has them is that person.
///
/// `Display` shows them, and `Debug` doesn't. Parsing ignores case, numbers and punctuation.
#[derive(Clone, PartialEq, Eq)]
pub struct Words(Mnemonic);

impl Words {
    pub(super) fn generate() -> Result<Self> {
        Ok(Self(Mnemonic::from_entropy(&random_secret()?).expect("128 bits make twelve words")))
    }

    pub(super) fn key(&self) -> SecretKey {
        SecretKey::from_bytes(*PERSON.hash(&self.0.to_entropy()).as_bytes())
    }

    /// Returns the id of the person.
    pub fn person(&self) -> PeerId {
        identity::peer_id(&self.key().public())
    }
}

impl fmt::Display for Words {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Words {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Words(of {})", self.person())
    }
}

impl FromStr for Words {
    type Err = WordsError;

    fn from_str(text: &str) -> std::result::Result<Self, WordsError> {
        let text = text.to_lowercase();
        let parts = text.split(|letter: char| !letter.is_alphabetic());
        let words: Vec<_> = parts.filter(|word| !word.is_empty()).collect();
        if words.len() != COUNT {
            return Err(WordsError::Count(words.len()));
        }
        match Mnemonic::parse_in(Language::English, words.join(" ")) {
            Ok(words) => Ok(Self(words)),
            Err(bip39::Error::UnknownWord(index)) => Err(WordsError::Unknown(index + 1)),
            Err(_) => Err(WordsError::Checksum),
        }
    }
}

/// An error parsing [`Words`]. It never holds any of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WordsError {
    /// There are so many words.
    #[error("expected {COUNT} recovery words, but found {0}")]
    Count(usize),
    /// The word at this place, from 1, isn't in the list.
    #[error("recovery word number {0} is unknown: check its spelling")]
    Unknown(usize),
    /// The words don't belong together.
    #[error("the recovery words don't fit together: check each word, and their order")]
    Checksum,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_read_as_people_write_them_down() {
        let words = Words::generate().unwrap();
        let text = words.to_string();
        let numbered = text.split(' ').zip(1..).map(|(word, place)| format!("{place}. {word}\r\n"));
        let forms = [
            text.to_uppercase(),
            text.replace(' ', ", "),
            format!("\u{feff}{text}\n"),
            numbered.collect(),
        ];
        for form in forms {
            assert_eq!(form.parse(), Ok(words.clone()), "{form}");
        }
        assert!(!format!("{words:?}").contains(&text));
    }

    #[test]
    fn mistakes_are_named() {
        let error = |last: &str| format!("{} {last}", "abandon ".repeat(11)).parse::<Words>().err();
        assert_eq!(error("about"), None);
        assert_eq!(error(""), Some(WordsError::Count(11)));
        assert_eq!(error("abuot"), Some(WordsError::Unknown(12)));
        assert_eq!(error("abandon"), Some(WordsError::Checksum));
    }
}
