//! `aether config`.

use aether_node_frame::{
    settings::{Api, Sources, keys},
    terminal::{Common, Output, output},
};
use serde::Serialize;
use serde_json::Value;

use super::cli::Config;

#[derive(Serialize)]
struct Row {
    key: &'static str,
    value: Value,
    origin: String,
}

pub fn config(common: &Common, command: &Config) -> anyhow::Result<()> {
    if matches!(command, Config::Default) {
        return Ok(output::line(keys::default_file(&keys::all(common.sections)).trim_end())?);
    }
    let settings = common.settings()?;
    for warning in settings.warnings() {
        output::note(&format!("warning: {warning}"));
    }
    if matches!(command, Config::Show) {
        return show(common, &settings);
    }
    settings.section::<Api>()?.check_tls_files(&settings)?;
    output::note(&match &settings.file {
        Some(file) => format!("{} and the environment variables are valid", file.display()),
        None => "no config file found; the environment variables are valid".to_owned(),
    });
    Ok(())
}

fn show(common: &Common, settings: &Sources) -> anyhow::Result<()> {
    let values = settings.to_json()?;
    let row = |name: &'static str| {
        let pointer = format!("/{}", name.replace('.', "/"));
        let value = values.pointer(&pointer).cloned().unwrap_or(Value::Null);
        Row { key: name, value, origin: settings.origin(name) }
    };
    let rows: Vec<_> = keys::all(common.sections).iter().map(|key| row(key.name)).collect();
    if common.output == Output::Json {
        return Ok(output::json(&rows)?);
    }
    let mut table = output::table(&["KEY", "VALUE", "FROM"]);
    for row in rows {
        let value = match row.value {
            Value::Null => "-".to_owned(),
            value => output::sanitize(&value.to_string()),
        };
        table.add_row([row.key.to_owned(), value, output::sanitize(&row.origin)]);
    }
    Ok(output::line(&table.trim_fmt())?)
}
