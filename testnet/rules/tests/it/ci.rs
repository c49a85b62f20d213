//! Runs CI's scripts on stand-ins, to show that each guard fails without its subject.

mod judges;
mod steps;
mod symbols;
mod weight;

use std::{env, fs, path::PathBuf, process::Command};

/// A folder with a copy of CI's scripts. Programs in its `bin` hide those of the system.
struct Sandbox(PathBuf);

impl Sandbox {
    /// Returns `None`, and reports the omission, if one of the tools is missing.
    fn new(name: &str, tools: &str) -> Option<Self> {
        let name = format!("ci-{name}-{}", std::process::id());
        let sandbox = Self(PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name));
        fs::create_dir_all(sandbox.0.join("bin")).expect("the target folder is writable");
        if !sandbox.run(&format!("hash {tools}")).0 {
            aether_checks::omit("rules/tools", format!("the tests of CI need {tools}"));
            return None;
        }
        sandbox.passes(
            r#"cd "$SOURCE"
            cp -r --parents .ci testkit/checks testnet/weight apps/node/tests/symbols.sh \
                "$OLDPWD""#,
        );
        Some(sandbox)
    }

    /// Runs lines of Bash. Returns whether they succeeded, and all that they printed.
    fn run(&self, script: &str) -> (bool, String) {
        let output = Command::new("bash")
            .args(["-ec", &format!("exec 2>&1; PATH=$PWD/bin:$PATH\n{script}")])
            .current_dir(&self.0)
            // These tests run inside CI, whose settings must not reach the copy.
            .env_clear()
            .envs(env::var_os("PATH").map(|path| ("PATH", path)))
            .env("SOURCE", concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
            .output()
            .expect("bash runs");
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    #[track_caller]
    fn passes(&self, script: &str) -> String {
        let (has_passed, output) = self.run(script);
        assert!(has_passed, "{script}\n{output}");
        output
    }

    #[track_caller]
    fn fails(&self, script: &str, message: &str) {
        let (has_passed, output) = self.run(script);
        assert!(!has_passed && output.contains(message), "{script}\n{output}");
    }

    /// Replaces a program by lines of Bash.
    fn stand_in(&self, path: &str, script: &str) {
        // A file that this process writes could still be open in another test's child.
        let text = format!("#!/usr/bin/env bash\n{script}");
        self.passes(&format!("cat >{path} <<'END'\n{text}\nEND\nchmod +x {path}"));
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).ok();
    }
}
