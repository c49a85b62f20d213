//! Fuzzing of what a task reads. The programs are built in, so no input starts a command.

use std::{fs, io};

use super::{
    CancellationToken, Engine, MapInput, ReadAt, SourceFile, Task,
    command::parse_counter,
    partitions::{PartitionWriter, first_difference, write_lines},
};
use crate::{
    condition::Condition,
    fold::Fold,
    program::{BadLines, Columns, Map, Program, Reduce},
};

impl ReadAt for Vec<u8> {
    fn size(&self) -> u64 {
        self.len() as u64
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        buffer.copy_from_slice(&self[offset as usize..][..buffer.len()]);
        Ok(())
    }
}

fn with_each_task(mut run: impl FnMut(&Engine, &Task)) {
    let columns = Map::Columns(Columns::new(vec!["k".into()], vec!["v".into()]));
    let mut query = Program::new(columns.clone(), Some(Reduce::Fold(vec![Fold::Sum])));
    query.query.bad_lines = BadLines::Skip;
    query.query.conditions.extend("v>1".parse::<Condition>());
    query.query.top = Some(2);
    let programs = [
        query,
        Program::new(Map::Lines, None),
        Program::new(Map::Words, Some(Reduce::Fold(vec![Fold::Count]))),
        Program::new(columns, Some(Reduce::Fold(Fold::ALL.into()))),
    ];
    for mut program in programs {
        program.reducers = 1;
        program.check().expect("the program is valid");
        run(&Engine::default(), &Task::new(&program, &[], &CancellationToken::new()));
    }
}

/// Splits, packs and maps a user's file as text, CSV and JSON lines, and reads a map's counter.
pub fn input(data: &[u8]) {
    parse_counter(&String::from_utf8_lossy(data));
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    fs::write(&file, data).expect("a temporary file can be written");
    let locate = |_: &str| Ok(file.path().to_owned());
    with_each_task(|engine, task| {
        for name in ["a.txt", "a.csv", "a.jsonl"] {
            let files = [SourceFile::new(name, file.path())];
            for split in super::split(task.program, &files, false, task.cancel).unwrap_or_default()
            {
                let mut packed = Vec::new();
                split.pack(&locate, &mut packed).expect("the file hasn't changed");
                assert_eq!(MapInput::Packed(&mut &packed[..]).split().ok(), Some(split));
                let _ = engine.map(task, MapInput::Packed(&mut &packed[..]), &mut io::sink());
            }
        }
    });
}

/// Maps a packed split, whose description may be false.
pub fn split(data: &[u8]) {
    with_each_task(|engine, task| {
        let _ = engine.map(task, MapInput::Packed(&mut &data[..]), &mut io::sink());
    });
}

/// Reduces the output of another node's map: the input as it is, and its lines in a valid output.
pub fn shuffle(data: &[u8]) {
    let mut lines: Vec<&[u8]> = data.split(|byte| *byte == b'\n').collect();
    lines.sort_unstable();
    let mut valid = Vec::new();
    let mut writer = PartitionWriter::new(&mut valid, 1);
    let written = lines.iter().try_for_each(|line| writer.write(0, line));
    written.and_then(|()| writer.finish()).expect("the lines are short");
    let mut text = Vec::new();
    write_lines(&valid, 1, &CancellationToken::new(), &mut text).expect("the output is valid");
    assert_eq!(text.strip_suffix(b"\n"), Some(&lines.join(&b'\n')[..]));

    let raw = data.to_vec();
    let _ = first_difference([&raw, &valid], 1);
    with_each_task(|engine, task| {
        for output in [&raw, &valid] {
            let _ = engine.reduce(task, 0, &[output, output], &mut io::sink());
        }
    });
}
