//! The shells that `aether testnet env` writes for.

use std::env;

use aether_node_frame::terminal::output;
use clap::ValueEnum;

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Shell {
    #[value(alias = "bash", alias = "zsh")]
    Sh,
    #[value(alias = "pwsh")]
    Powershell,
    Cmd,
}

impl Shell {
    pub(super) fn usual() -> Self {
        // Git Bash sets this variable.
        let is_native = cfg!(windows) && env::var_os("MSYSTEM").is_none();
        if is_native { Self::Powershell } else { Self::Sh }
    }

    pub(super) fn quote(self, word: &str) -> String {
        match self {
            Self::Sh => output::quote(word),
            Self::Powershell => {
                // PowerShell ends a string at typographic quotes too.
                let double = |word: String, quote: &str| word.replace(quote, &quote.repeat(2));
                let quotes = ["'", "‘", "’", "‚", "‛"];
                format!("'{}'", quotes.into_iter().fold(word.to_owned(), double))
            }
            Self::Cmd => format!("\"{word}\""),
        }
    }

    /// Returns the line that sets a variable.
    pub(super) fn set(self, name: &str, value: &str) -> String {
        match self {
            Self::Sh => format!("export {name}={}", self.quote(value)),
            Self::Powershell => format!("$env:{name} = {}", self.quote(value)),
            Self::Cmd => format!("set {}", self.quote(&format!("{name}={value}"))),
        }
    }

    /// Returns the line that runs what a command prints.
    pub(super) fn evaluate(self, command: &str) -> String {
        match self {
            Self::Sh => format!("eval \"$({command})\""),
            Self::Powershell => format!("{command} | Invoke-Expression"),
            Self::Cmd => format!("for /f \"delims=\" %l in ('{command}') do @%l"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_stays_text() {
        let set = |shell: Shell| shell.set("DATA", "it's $a & b’s");
        assert_eq!(set(Shell::Sh), r"export DATA='it'\''s $a & b’s'");
        assert_eq!(set(Shell::Powershell), "$env:DATA = 'it''s $a & b’’s'");
        assert_eq!(set(Shell::Cmd), "set \"DATA=it's $a & b’s\"");
    }
}
