//! Lists the files that `aether app new` writes, so that the program can embed them.

use std::{env, fs, io, path::Path};

/// Each list's name, and its folder in `apps/web`.
const LISTS: [(&str, &str); 3] =
    [("PLAIN", "create/plain"), ("REACT", "create/react"), ("PACKAGE", "src")];
/// What builds and installations leave in those folders.
const GENERATED: [&str; 4] = ["dist", "node_modules", "package-lock.json", "vendor"];

fn main() -> io::Result<()> {
    let variable = |name| env::var_os(name).expect("Cargo sets it for build scripts");
    let web = Path::new(&variable("CARGO_MANIFEST_DIR")).join("../../web");
    let mut code = String::new();
    for (name, folder) in LISTS {
        let rows = rows(&web.join(folder), "")?.concat();
        code += &format!("const {name}: &[(&str, &str)] = &[\n{rows}];\n");
    }
    // Cargo watches all that is below a folder, and `create/react` has a generated one.
    for folder in ["create/plain", "create/react/src", "src"] {
        println!("cargo::rerun-if-changed={}", web.join(folder).display());
    }
    fs::write(Path::new(&variable("OUT_DIR")).join("templates.rs"), code)
}

/// Returns a line of code for each file below a folder, with its path and its text.
fn rows(folder: &Path, prefix: &str) -> io::Result<Vec<String>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with('.') || GENERATED.contains(&&*name) {
            continue;
        } else if path.is_dir() {
            all.extend(rows(&path, &format!("{prefix}{name}/"))?);
        } else {
            let source = path.to_string_lossy();
            all.push(format!("({:?}, include_str!({source:?})),\n", format!("{prefix}{name}")));
        }
    }
    all.sort();
    Ok(all)
}
