//! The folders that a node shares, and the files in them that a job may read.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use glob::{MatchOptions, Pattern};

use crate::{
    engine::SourceFile,
    error::{Error, require},
    job::Input,
    program::TaskError,
};

const MAX_SHARES: usize = 32;
const MAX_FILES: usize = 500_000;
/// As in a shell, `*` matches neither a slash nor a leading dot.
const LIKE_A_SHELL: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: true,
};

pub(crate) fn check_names<'a>(
    mut names: impl ExactSizeIterator<Item = &'a String>,
) -> Result<(), Error> {
    require(names.len() <= MAX_SHARES, || {
        format!("too many shared folders: {}, the limit is {MAX_SHARES}", names.len())
    })?;
    names.try_for_each(|name| {
        let is_plain = name.chars().all(|c| c.is_alphanumeric() || "-_".contains(c));
        require(is_plain && (1..=64).contains(&name.len()), || {
            format!("invalid name of a shared folder {name:?}: use 1 to 64 letters, digits, - or _")
        })
    })
}

/// The files of one shared folder that a job's pattern selects: those that match it, and those in
/// folders that do. A file's name is `SHARE/PATH`. All methods block.
#[derive(Debug)]
pub(crate) struct Selection {
    share: String,
    /// The folder, with links resolved.
    root: PathBuf,
    /// The pattern's components, followed by `**` for the content of a folder.
    components: Vec<Pattern>,
}

impl Selection {
    pub(crate) fn new(
        shares: &BTreeMap<String, PathBuf>,
        input: &Input,
    ) -> Result<Self, TaskError> {
        let (share, pattern) = input.share().unwrap_or_default();
        let folder = shares.get(share).ok_or_else(|| {
            TaskError::permanent(format!("this node no longer shares a folder named {share:?}"))
        })?;
        let root = folder.canonicalize().map_err(|error| unreadable(folder, &error))?;
        let components = pattern.split('/').filter(|part| !matches!(*part, "" | "."));
        let components = components.chain(["**"]).map(Pattern::new).collect::<Result<_, _>>();
        Ok(Self { share: share.to_owned(), root, components: components.map_err(TaskError::new)? })
    }

    /// Returns how many of the pattern's components a path can have matched. If there is no such
    /// number, nothing below the path is selected.
    fn positions(&self, relative: &str) -> BTreeSet<usize> {
        let is_any = |at: usize| self.components.get(at).is_some_and(|part| part.as_str() == "**");
        let skipping = |at| std::iter::successors(Some(at), move |at| is_any(*at).then(|| at + 1));
        relative.split('/').fold(skipping(0).collect(), |positions: BTreeSet<usize>, name| {
            let next = positions.into_iter().filter_map(|at| match self.components.get(at)? {
                _ if is_any(at) => (!name.starts_with('.')).then_some(at),
                pattern => pattern.matches_with(name, LIKE_A_SHELL).then_some(at + 1),
            });
            next.flat_map(skipping).collect()
        })
    }

    fn selects(&self, relative: &str) -> bool {
        // Windows takes these for a folder or a stream, which the pattern wouldn't see.
        let is_plain = !(cfg!(windows) && relative.contains(['\\', ':']));
        is_plain && self.positions(relative).contains(&self.components.len())
    }

    fn resolve(&self, relative: &str) -> io::Result<PathBuf> {
        let path = self.root.join(relative).canonicalize()?;
        if path.starts_with(&self.root) {
            return Ok(path);
        }
        Err(io::Error::other("a link leads out of the shared folder: share its target instead"))
    }

    /// Returns the path of a selected file, and refuses any other name.
    pub(crate) fn locate(&self, name: &str) -> io::Result<PathBuf> {
        match name.split_once('/') {
            Some((share, rest)) if share == self.share && self.selects(rest) => self.resolve(rest),
            _ => Err(io::Error::other("the job's pattern doesn't match it")),
        }
    }

    /// Lists the files by name. One that links lead to as well is listed once.
    pub(crate) fn files(&self) -> Result<Vec<SourceFile>, TaskError> {
        let mut files = Vec::new();
        let mut seen = BTreeSet::new();
        let mut pending = self.entries("")?;
        while let Some(relative) = pending.pop_first() {
            let positions = self.positions(&relative);
            let unresolved = self.root.join(&relative);
            let is_selected = positions.contains(&self.components.len());
            if positions.is_empty() || !(is_selected || unresolved.is_dir()) {
                continue;
            }
            let path = self.resolve(&relative).map_err(|error| unreadable(&unresolved, &error))?;
            if path.is_dir() && seen.insert((path.clone(), positions)) {
                pending.extend(self.entries(&format!("{relative}/"))?);
            } else if path.is_file() && seen.insert((path.clone(), BTreeSet::new())) {
                files.push(SourceFile::new(format!("{}/{relative}", self.share), path));
            }
            if seen.len() > MAX_FILES {
                let message = format!("more than {MAX_FILES} files match: narrow the pattern");
                return Err(TaskError::permanent(message));
            }
        }
        Ok(files)
    }

    fn entries(&self, prefix: &str) -> Result<BTreeSet<String>, TaskError> {
        let folder = self.root.join(prefix);
        let name = |entry: fs::DirEntry| format!("{prefix}{}", entry.file_name().display());
        let names = fs::read_dir(&folder).and_then(|all| all.map(|one| one.map(name)).collect());
        names.map_err(|error| unreadable(&folder, &error))
    }
}

fn unreadable(path: &Path, error: &io::Error) -> TaskError {
    let hint = match path.to_string_lossy().contains(char::REPLACEMENT_CHARACTER) {
        true => "; its name isn't UTF-8: rename it",
        false => "",
    };
    TaskError::permanent(format!("failed to read {}: {error}{hint}", path.display()))
}

#[cfg(test)]
mod tests {
    #[cfg(unix)]
    use std::os::unix::fs::symlink;
    #[cfg(windows)]
    use std::os::windows::fs::symlink_file as symlink;

    use super::*;

    fn tree() -> tempfile::TempDir {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir_all(top.path().join("shared/old")).unwrap();
        for name in ["secret", "shared/a.log", "shared/b.txt", "shared/.env", "shared/old/c.log"] {
            fs::write(top.path().join(name), "x").unwrap();
        }
        top
    }

    fn select(top: &Path, pattern: &str) -> Selection {
        let shares = [("logs".to_owned(), top.join("shared"))].into();
        Selection::new(&shares, &Input::Shared(pattern.into())).unwrap()
    }

    fn names(top: &Path, pattern: &str) -> Vec<String> {
        select(top, pattern).files().unwrap().into_iter().map(|file| file.name).collect()
    }

    #[test]
    fn patterns_match_as_in_a_shell_and_folders_bring_their_files() {
        let top = tree();
        let top = top.path();
        assert_eq!(names(top, "logs"), ["logs/a.log", "logs/b.txt", "logs/old/c.log"]);
        assert_eq!(names(top, "logs/*.log"), ["logs/a.log"]);
        assert_eq!(names(top, "logs/**/*.log"), ["logs/a.log", "logs/old/c.log"]);
        assert_eq!(names(top, "logs/old/"), ["logs/old/c.log"]);
        assert_eq!(names(top, "logs/.env"), ["logs/.env"]);
    }

    #[test]
    fn backslashes_lead_to_no_hidden_file() {
        let top = tree();
        assert!(select(top.path(), "logs").locate(r"logs/old\..\.env").is_err());
    }

    #[test]
    #[cfg_attr(windows, ignore = "needs Unix: symbolic links")]
    fn links_and_loops_count_no_file_twice() {
        let top = tree();
        symlink("a.log", top.path().join("shared/current.log")).unwrap();
        symlink("..", top.path().join("shared/old/up")).unwrap();
        assert_eq!(names(top.path(), "logs/**/*.log"), ["logs/a.log", "logs/old/c.log"]);
    }

    #[test]
    #[cfg_attr(windows, ignore = "needs Unix: symbolic links")]
    fn nothing_outside_the_folder_or_the_pattern_is_read() {
        let top = tree();
        symlink("../secret", top.path().join("shared/link.log")).unwrap();
        let selection = select(top.path(), "logs/*.log");
        assert!(selection.files().unwrap_err().message.contains("leads out"));
        assert!(selection.locate("logs/a.log").is_ok());
        for name in ["logs/link.log", "logs/b.txt", "logs/../secret", "other/a.log"] {
            assert!(selection.locate(name).is_err(), "{name}");
        }
        let absolute = format!("logs/{}", top.path().join("secret").display());
        assert!(select(top.path(), "logs").locate(&absolute).is_err());
    }
}
