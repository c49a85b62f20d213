//! Reads a command on Windows, which has no bash.
//!
//! Workers on several systems may share a job, so a command must mean here what it means to bash.
//! That holds for words, quotes and pipes, and all other syntax is refused. `cmd` would read quotes
//! differently, and ignore the failure of any program in a pipe but the last.

use std::{mem, path::Path};

use aether_process::check_program;

use crate::{engine::excerpt, program::TaskError};

/// What bash may treat specially outside quotes.
const SPECIAL: &str = "\\$`&;<>(){}[*?~#!\n";

/// Returns each program with its arguments. A name such as `./count` is looked for in `folder`.
pub(super) fn find_programs(command: &str, folder: &Path) -> Result<Vec<Vec<String>>, TaskError> {
    let refuse = |why: String| {
        let command = excerpt(command.as_bytes());
        TaskError::permanent(format!("can't run the command {command} on Windows: {why}"))
    };
    let mut programs = split(command).map_err(|what| {
        refuse(format!(
            "{what}, and there is no shell: use only words, 'quotes' and pipes, or send a script \
             by --with"
        ))
    })?;
    for name in programs.iter_mut().map(|words| &mut words[0]) {
        let path = match name.contains(['/', '\\']) {
            true => folder.join(&*name).to_string_lossy().into_owned(),
            false => name.clone(),
        };
        check_program(path.as_ref()).map_err(|_| {
            refuse(format!(
                "program {name} not found: install it on the worker, or send it by --with and \
                 call it as ./NAME"
            ))
        })?;
        *name = path;
    }
    Ok(programs)
}

fn split(command: &str) -> Result<Vec<Vec<String>>, String> {
    let mut programs = Vec::new();
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut characters = command.trim_matches([' ', '\t', '\n']).chars().peekable();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (Some(open), _) if character == open => quote = None,
            (None, '\'' | '"') => {
                quote = Some(character);
                word.get_or_insert_default();
            }
            (None, ' ' | '\t') => words.extend(word.take()),
            (None, '|') => {
                words.extend(word.take());
                programs.push(mem::take(&mut words));
            }
            (Some('"'), '\\') => {
                let escaped = characters.next_if(|next| "\"\\$`\n".contains(*next));
                word.get_or_insert_default().extend(escaped.or(Some('\\')).filter(|c| *c != '\n'));
            }
            (Some('"'), '$' | '`') => return Err(format!("it has {character} in double quotes")),
            (None, '=') if words.is_empty() => return Err("it sets a variable".to_owned()),
            (None, _) if SPECIAL.contains(character) => {
                return Err(format!("it has {character:?} outside quotes"));
            }
            _ => word.get_or_insert_default().push(character),
        }
    }
    words.extend(word);
    programs.push(words);
    match quote {
        Some(open) => Err(format!("a {open} is never closed")),
        None if programs.iter().any(Vec::is_empty) => Err("a program is missing".to_owned()),
        None => Ok(programs),
    }
}

#[cfg(test)]
mod tests {
    use std::{fmt::Write as _, fs, process::Command};

    use super::*;

    #[test]
    fn pipes_separate_programs() {
        let programs = split(r#"cut -d' ' -f9|'C:\my tools\x' "a|b" '' | sort --key=2"#).unwrap();
        let expected =
            [&["cut", "-d ", "-f9"][..], &[r"C:\my tools\x", "a|b", ""], &["sort", "--key=2"]];
        assert_eq!(programs, expected);
    }

    #[test]
    fn what_needs_a_shell_is_refused() {
        for command in ["", "a |", "a || b", "a && b", "a >f", "A=1 a", "a *", "a \"$x\"", "a 'b"] {
            assert!(split(command).is_err(), "{command}");
        }
    }

    #[test]
    #[cfg_attr(windows, ignore = "needs Unix: compares with bash")]
    fn all_short_arguments_that_are_accepted_mean_the_same_to_bash() {
        let ascii = (' '..='~').filter(|c| !c.is_alphanumeric() && *c != '|').chain(['a', '\n']);
        let mut arguments = Vec::new();
        for (alphabet, length) in [(ascii.collect(), 3), ("a '\"\\$\n".to_owned(), 7)] {
            let longer = |text: String| alphabet.chars().map(move |next| format!("{text}{next}"));
            let grow = |texts: Vec<String>, _| texts.into_iter().flat_map(longer).collect();
            arguments.extend((0..length).fold(vec![String::new()], grow));
        }
        let mut script = String::new();
        let mut expected = Vec::new();
        for argument in arguments {
            let command = format!("printf '<%s>' first {argument}");
            let Ok(programs) = split(&command) else { continue };
            writeln!(script, "{command}\nprintf '|'").unwrap();
            expected.push((argument, format!("<{}>", programs[0][2..].join("><"))));
        }
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("a"), script).unwrap();
        let output = Command::new("bash").arg("a").current_dir(&folder).output().unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        assert!(expected.len() > 10_000 && printed.matches('|').count() == expected.len());
        for ((argument, words), printed) in expected.iter().zip(printed.split('|')) {
            assert_eq!(words, printed, "{argument:?}");
        }
    }
}
