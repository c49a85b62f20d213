//! Reading settings from a file, the environment and flags.
//!
//! The settings of the mesh node itself are [`NodeSettings`]. Everything else is a [`Section`],
//! which its feature defines and reads from the [`Sources`].

pub mod api;
pub mod cluster;
pub mod keys;
mod layers;
pub mod links;
pub mod log;
pub mod node;
pub mod secrets;
pub mod values;
mod warnings;

use std::{
    collections::BTreeSet,
    ffi::OsString,
    path::{Path, PathBuf},
};

use figment::Figment;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

pub use self::{
    api::{Api, Auth},
    keys::{Key, key},
    layers::{Flags, Override, SettingsError},
    log::{Log, LogFormat},
    node::{Eviction, NodeSettings, Preset},
};

/// A section of the config file.
pub trait Section: Default + Serialize + DeserializeOwned {
    const NAME: &'static str;
    /// The section's keys, in the order of the default file.
    const KEYS: &'static [Key];

    /// Rejects invalid combinations of values, using [`Sources::invalid`].
    fn check(&self, _sources: &Sources) -> Result<(), SettingsError> {
        Ok(())
    }
}

/// A type-erased [`Section`], so that all sections fit in one list.
#[derive(Clone, Copy, Debug)]
pub struct Schema {
    name: &'static str,
    keys: &'static [Key],
    /// Validates the section, and returns its effective values.
    read: fn(&Sources) -> Result<Value, SettingsError>,
}

impl Schema {
    pub const fn of<S: Section>() -> Self {
        let read = |sources: &Sources| {
            let section: S = sources.section()?;
            section.check(sources)?;
            serde_json::to_value(section).map_err(|error| sources.invalid(S::NAME, error))
        };
        Self { name: S::NAME, keys: S::KEYS, read }
    }
}

/// The merged and validated settings, with the place where each value was set.
#[derive(Debug)]
pub struct Sources {
    pub node: NodeSettings,
    /// The file that was read, if any.
    pub file: Option<PathBuf>,
    /// The keys that are set, as they were written.
    pub given: BTreeSet<String>,
    schemas: &'static [Schema],
    figment: Figment,
}

impl Sources {
    /// Merges the file, the environment and the flags, in that order, and validates every section.
    ///
    /// Without `file`, [`default_path`] is read if it exists.
    pub fn load(
        schemas: &'static [Schema],
        file: Option<&Path>,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
        flags: Vec<Override>,
    ) -> Result<Self, SettingsError> {
        let file = match file {
            Some(file) => Some(file.to_path_buf()),
            None => default_path().filter(|path| path.exists()),
        };
        let from_file = match &file {
            Some(path) => layers::from_file(path)?,
            None => Vec::new(),
        };
        let known = [&keys::all(schemas), secrets::FILE_KEYS].concat();
        let (defaults, flags) = flags.into_iter().partition(|flag| flag.is_default);
        let layers = [defaults, from_file, layers::from_environment(&known, environment)?, flags];
        for value in layers.iter().flatten() {
            layers::check_key(&known, value)?;
        }
        let given = layers.iter().flatten().map(|value| value.key.clone()).collect();
        let figment = secrets::resolve(&layers)?.into_iter().fold(Figment::new(), Figment::merge);
        let mut node: NodeSettings = figment.extract().map_err(SettingsError::value)?;
        if node.data.as_os_str().is_empty() {
            node.data = default_data().ok_or(SettingsError::NoHome)?;
        }
        node.is_named = figment.contains("mesh");
        let mut sources = Self { node, file, given, schemas, figment };
        for schema in schemas {
            (schema.read)(&sources)?;
        }
        sources.node.cluster = sources.section::<cluster::ClusterSettings>()?.mesh();
        sources.node.check(&sources)?;
        Ok(sources)
    }

    /// Reads only where a file's node is: its data folder, if that is set, and its API. This works
    /// for a user who can't read the secrets that the file names.
    pub(crate) fn locate(file: &Path) -> Result<(Option<PathBuf>, Api), SettingsError> {
        let given = layers::from_file(file)?;
        let data = given.iter().find(|value| value.key == "data").and_then(Override::text);
        let data = data.map(PathBuf::from);
        let figment = given.into_iter().fold(Figment::new(), Figment::merge);
        Ok((data, figment.focus(Api::NAME).extract().map_err(SettingsError::value)?))
    }

    /// Reads a section.
    pub fn section<S: Section>(&self) -> Result<S, SettingsError> {
        if !self.figment.contains(S::NAME) {
            return Ok(S::default());
        }
        self.figment.extract_inner(S::NAME).map_err(|mut error| {
            // Figment appends the section's name to the path, instead of prepending it.
            error.path.rotate_right(1);
            SettingsError::value(error)
        })
    }

    /// Returns where a key's value was set: a file and line, a variable, a flag, or `default`.
    pub fn origin(&self, key: &str) -> String {
        match self.figment.find_metadata(key) {
            Some(metadata) => metadata.name.to_string(),
            None => "default".to_owned(),
        }
    }

    /// Returns the effective values of all keys as JSON, with secrets redacted.
    pub fn to_json(&self) -> anyhow::Result<Value> {
        let mut all = serde_json::to_value(&self.node)?;
        for schema in self.schemas {
            all[schema.name] = (schema.read)(self)?;
        }
        Ok(all)
    }

    /// Returns the names of all keys, in the order of the default file.
    pub fn keys(&self) -> Vec<&'static str> {
        keys::all(self.schemas).into_iter().map(|key| key.name).collect()
    }

    /// Returns the values that [`to_json`](Self::to_json) redacts.
    pub fn secrets(&self) -> Vec<String> {
        let shown = self.to_json().unwrap_or_default();
        let is_hidden = |key: &&str| {
            let value = shown.pointer(&format!("/{}", key.replace('.', "/")));
            value.is_some_and(|value| value.to_string().contains(values::HIDDEN))
        };
        let hidden = self.keys().into_iter().filter(is_hidden);
        let given = hidden.filter_map(|key| self.figment.find_value(key).ok());
        let items = given.flat_map(|value| value.clone().into_array().unwrap_or(vec![value]));
        items.filter_map(figment::value::Value::into_string).collect()
    }

    /// Returns the keys that `other` sets differently.
    pub fn changed_keys(&self, other: &Self) -> Vec<&'static str> {
        let given = |sources: &Self, key| sources.figment.find_value(key).ok();
        self.keys().into_iter().filter(|key| given(self, key) != given(other, key)).collect()
    }

    /// Builds the error for a key's invalid value, including where the value was set.
    pub fn invalid(&self, key: &str, message: impl ToString) -> SettingsError {
        let origin = self.origin(key);
        SettingsError::Value { origin, key: key.to_owned(), message: message.to_string() }
    }
}

/// `$XDG_CONFIG_HOME/aether/config.toml`, or under `~/.config`; on Windows under `%APPDATA%`.
pub fn default_path() -> Option<PathBuf> {
    Some(crate::system::config_home()?.join("aether").join("config.toml"))
}

/// `$XDG_DATA_HOME/aether`, or under `~/.local/share`; on Windows under `%LOCALAPPDATA%`.
pub fn default_data() -> Option<PathBuf> {
    Some(crate::system::data_home()?.join("aether"))
}
