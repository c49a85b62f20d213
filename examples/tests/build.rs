//! Joins the examples into the source of one program, so that their tests link only that one.

use std::{collections::BTreeMap, env, fmt::Write as _, fs, path::Path};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=../src");
    let sources = Path::new(&env::var("CARGO_MANIFEST_DIR")?).join("../src");
    let mut programs = BTreeMap::from([
        ("titles".to_owned(), sources.join("titles/main.rs")),
        ("titles-node".to_owned(), sources.join("titles/node_v1.rs")),
    ]);
    for entry in fs::read_dir(&sources)? {
        let entry = entry?;
        match entry.file_name().to_string_lossy().strip_suffix(".rs") {
            None | Some("lib") => {}
            Some(name) => drop(programs.insert(name.to_owned(), entry.path())),
        }
    }
    let mut source = String::new();
    let mut table = String::new();
    for (name, path) in programs {
        let folder = path.parent().ok_or("a program is in no folder")?;
        let module = name.replace('-', "_");
        let text = fs::read_to_string(&path)?
            .replace("\nmod ", "\npub(crate) mod ")
            .replace("\nasync fn main(", "\npub(crate) async fn main(");
        writeln!(source, "#[path = {folder:?}]\nmod {module} {{\n{text}}}")?;
        write!(table, "({name:?}, {module}::main), ")?;
    }
    writeln!(source, "const EXAMPLES: &[(&str, Main)] = &[{table}];")?;
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("examples.rs"), source)?)
}
