//! Sources of settings: files, environment variables and flags. Each value records where it was
//! set.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use aether_mesh::memory;
use figment::{
    Metadata, Profile, Provider,
    util::nest,
    value::{Dict, Map, Value},
};
use toml::{Spanned, de::DeTable};

use super::{Key, keys, values};
use crate::typed;

/// `AETHER_*` variables that the program or its build reads directly, and that aren't settings.
const OTHER_VARIABLES: [&str; 11] = [
    "API",
    "CA",
    "CERT",
    "COMMIT",
    "CONFIG",
    "JOB_KEY",
    "KEY",
    "PASSWORD",
    "SYSTEM_CONFIG",
    "TESTNET",
    "TOKEN",
];

/// The last parts of the keys whose values are paths.
const PATHS: [&str; 9] = [
    "access_log",
    "acme_ca",
    "admin",
    "certificate",
    "client_ca",
    "credentials",
    "data",
    "key",
    "secret_file",
];

/// A value for one key, and where it was set.
#[derive(Clone, Debug)]
pub struct Override {
    /// A file and line, a variable name, or a flag.
    pub origin: String,
    /// The full name of the key.
    pub key: String,
    value: Value,
    /// Whether this is only a flag's default, which the file and the environment override.
    pub(super) is_default: bool,
}

impl Override {
    /// Creates a value from a command-line flag.
    pub fn flag(flag: &str, key: &str, value: impl Into<Value>) -> Self {
        Self {
            origin: flag.to_owned(),
            key: key.to_owned(),
            value: value.into(),
            is_default: false,
        }
    }

    /// Returns the value, if it is text.
    pub(super) fn text(&self) -> Option<&str> {
        self.value.as_str()
    }

    /// Expands `~` if the value is a path.
    pub(super) fn with_home(mut self) -> Self {
        let is_path = self.key.rsplit('.').next().is_some_and(|name| PATHS.contains(&name));
        if let Some(path) = self.value.as_str().filter(|_| is_path) {
            self.value = values::expand_home(path.into()).to_string_lossy().into_owned().into();
        }
        self
    }
}

/// Collects the flags that were given, as values of their keys.
#[derive(Debug, Default)]
pub struct Flags(Vec<Override>);

impl Flags {
    pub fn text(mut self, flag: &str, key: &str, text: &Option<String>) -> Self {
        self.0.extend(text.clone().map(|text| Override::flag(flag, key, text)));
        self
    }

    /// Adds a flag's default. One that clap fills in would look given, and override the settings.
    pub fn unless_set(mut self, flag: &str, key: &str, text: Option<&str>) -> Self {
        let default = |text| Override { is_default: true, ..Override::flag(flag, key, text) };
        self.0.extend(text.map(default));
        self
    }

    pub fn list(mut self, flag: &str, key: &str, list: &[String]) -> Self {
        self.0.extend((!list.is_empty()).then(|| Override::flag(flag, key, list.to_vec())));
        self
    }

    pub fn switch(mut self, flag: &str, key: &str, is_set: bool) -> Self {
        self.0.extend(is_set.then(|| Override::flag(flag, key, true)));
        self
    }

    pub fn into_overrides(self) -> Vec<Override> {
        self.0
    }
}

impl Provider for Override {
    fn metadata(&self) -> Metadata {
        Metadata::named(self.origin.clone())
    }

    fn data(&self) -> Result<Map<Profile, Dict>, figment::Error> {
        let nested = nest(&self.key, self.value.clone());
        Ok(nested.into_dict().map(|dict| (Profile::Default, dict)).into_iter().collect())
    }
}

/// An error in the settings. Each message names the key, where it was set, and the value found.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// The file can't be read.
    #[error("can't read the config file {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The file isn't TOML.
    #[error("{}:{line}: {message}", path.display())]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The line number, from 1.
        line: usize,
        /// The parser's message.
        message: String,
    },
    /// No such key.
    #[error("{origin}: unknown key `{key}`; did you mean {nearest}?")]
    UnknownKey {
        /// The key's origin.
        origin: String,
        /// The key.
        key: String,
        /// The most similar known key. It is written as an environment variable if the unknown key
        /// was one.
        nearest: String,
    },
    /// A variable isn't UTF-8.
    #[error("environment variable {name} is not valid UTF-8")]
    NotText {
        /// The variable's name.
        name: String,
    },
    /// A value is invalid.
    #[error("{origin}: `{key}`: {message}")]
    Value {
        /// The value's origin.
        origin: String,
        /// The key.
        key: String,
        /// The reason the value is invalid.
        message: String,
    },
    /// There is no home folder to derive the data folder from.
    #[error("no default data folder: your home folder is unknown; choose a folder with --data")]
    NoHome,
}

impl SettingsError {
    pub(super) fn value(error: figment::Error) -> Self {
        let origin = error.metadata.as_ref().map_or("settings", |metadata| &*metadata.name);
        Self::Value {
            origin: origin.to_owned(),
            key: error.path.join("."),
            message: error.kind.to_string(),
        }
    }
}

/// Rejects unknown keys. A section name is accepted here; the type of its value is checked later.
pub(super) fn check_key(known: &[Key], given: &Override) -> Result<(), SettingsError> {
    let key = given.key.as_str();
    if known.iter().any(|known| known.name == key) || keys::is_section(known, key) {
        return Ok(());
    }
    let nearest = keys::nearest(known, key);
    let nearest = match given.origin.starts_with("AETHER_") {
        true => keys::variable(nearest),
        false => format!("`{nearest}`"),
    };
    Err(SettingsError::UnknownKey { origin: given.origin.clone(), key: key.to_owned(), nearest })
}

/// Reads a file's values, each with its line number.
pub(super) fn from_file(path: &Path) -> Result<Vec<Override>, SettingsError> {
    let text = std::fs::read(path)
        .and_then(|bytes| typed::decode(&bytes))
        .map_err(|source| SettingsError::Read { path: path.to_path_buf(), source })?;
    let line_at = |offset: usize| 1 + text[..offset.min(text.len())].matches('\n').count();
    let syntax = |error: toml::de::Error| SettingsError::Syntax {
        path: path.to_path_buf(),
        line: line_at(error.span().map_or(0, |span| span.start)),
        message: error.message().to_owned(),
    };
    if let Some(index) = text.lines().position(has_unescaped_windows_path) {
        let message = r"in double quotes, \ begins an escape: write a path as 'C:\folder'".into();
        return Err(SettingsError::Syntax { path: path.to_path_buf(), line: index + 1, message });
    }
    let values: toml::Table = text.parse().map_err(syntax)?;
    let spans = DeTable::parse(&text).map_err(syntax)?;
    let mut given = Vec::new();
    let origin = |offset| format!("{}:{}", path.display(), line_at(offset));
    flatten(&values, spans.get_ref(), "", &origin, &mut given);
    Ok(given)
}

/// Whether a line has a value such as `"C:\temp"`, which TOML would read as having a tab.
fn has_unescaped_windows_path(line: &str) -> bool {
    let Some((key, value)) = line.split_once('=') else { return false };
    match value.trim_start_matches([' ', '[']).as_bytes() {
        [b'"', drive, b':', b'\\', next, ..] => {
            drive.is_ascii_alphabetic() && *next != b'\\' && !key.contains('#')
        }
        _ => false,
    }
}

/// Walks a table and its spans in parallel, collecting non-table values and empty tables.
fn flatten(
    values: &toml::Table,
    spans: &DeTable<'_>,
    prefix: &str,
    origin: &impl Fn(usize) -> String,
    given: &mut Vec<Override>,
) {
    for (name, value) in values {
        let key = format!("{prefix}{name}");
        let found = spans.get_key_value(name.as_str());
        let inner = found.and_then(|(_, span)| span.get_ref().as_table());
        match (value.as_table(), inner) {
            (Some(values), Some(spans)) if !values.is_empty() => {
                flatten(values, spans, &format!("{key}."), origin, given);
            }
            _ => {
                let offset = found.map_or(0, |(name, _)| Spanned::span(name).start);
                // Every TOML value converts to a figment value, except dates, which no key accepts.
                let value = Value::serialize(value).unwrap_or_else(|_| value.to_string().into());
                given.push(Override { origin: origin(offset), key, value, is_default: false });
            }
        }
    }
}

/// Reads the variables `AETHER_KEY` and `AETHER_SECTION__KEY`. Their values remain text.
pub(super) fn from_environment(
    known: &[Key],
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Vec<Override>, SettingsError> {
    let own = |(name, value): (OsString, _)| {
        Some((name.to_str()?.strip_prefix("AETHER_")?.to_owned(), value))
    };
    let variables: Vec<(String, OsString)> = environment.into_iter().filter_map(own).collect();
    let services: Vec<&str> =
        variables.iter().filter_map(|(rest, _)| rest.strip_suffix("SERVICE_HOST")).collect();
    let mut given = Vec::new();
    for (rest, value) in &variables {
        let origin = format!("AETHER_{rest}");
        let key = rest.replace("__", ".").to_lowercase();
        let is_setting = known.iter().any(|known| known.name == key);
        if OTHER_VARIABLES.contains(&rest.as_str())
            || (!is_setting && is_service_link(rest, &services))
        {
            continue;
        }
        let Some(value) = value.to_str() else {
            return Err(SettingsError::NotText { name: origin });
        };
        if origin != memory::VARIABLE {
            given.push(Override { origin, key, value: value.into(), is_default: false });
        } else if let Err(error) = memory::parse_limit(value) {
            return Err(SettingsError::Value { origin, key, message: error.to_string() });
        }
    }
    given.sort_by(|a, b| a.origin.cmp(&b.origin));
    Ok(given)
}

/// Whether this variable is one that Kubernetes injects for a Service: either for the Service named
/// `aether`, or for a Service whose variable prefix is in `services`. The caller finds those
/// prefixes by looking for `SERVICE_HOST` variables.
fn is_service_link(rest: &str, services: &[&str]) -> bool {
    let mut endings =
        services.iter().filter_map(|service| rest.strip_prefix(service)).chain([rest]);
    endings.any(|end| end == "PORT" || end.starts_with("PORT_") || end.starts_with("SERVICE_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_windows_path_is_refused_only_where_toml_would_misread_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |text| {
            std::fs::write(&file, text).unwrap();
            from_file(file.path()).map(drop).map_err(|error| error.to_string())
        };
        for text in [r#"data = "C:\temp\node""#, r#"data="d:\Users\me""#] {
            assert!(read(text).unwrap_err().contains("begins an escape"), "{text}");
        }
        for text in [r"data = 'C:\temp'", r#"data = "C:\\temp""#, r#"# data = "C:\temp""#] {
            read(text).unwrap();
        }
    }
}
