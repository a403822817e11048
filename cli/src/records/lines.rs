//! Numbered lines of a file or of standard input. A separate thread does the blocking reads.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;

use anyhow::Context;
use tokio::sync::mpsc;

use super::csv::{CsvOptions, CsvReader};
use super::json_array::ArrayReader;
use super::text::{Source, Text, read_line};

const CHUNK_LINES_MAX: usize = 512;
const CHUNK_BYTES: usize = 1024 * 1024;
const WAITING_CHUNKS_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct Chunk {
    /// Lines without their line ends, each with its number, counted from 1.
    pub(crate) lines: Vec<(u64, Vec<u8>)>,
    /// The position in the file, before decompression.
    pub(crate) file_position: u64,
}

/// A line that cannot be read.
#[derive(Debug)]
pub(crate) struct ReadError {
    pub(crate) line: u64,
    pub(crate) source: io::Error,
}

/// What counts as a line.
#[derive(Debug, Clone)]
pub(crate) enum Splitting {
    Lines,
    /// A row as a JSON object, with the number of its first line.
    Csv(CsvOptions),
    /// An element, with its position in the array. The array can be in a field.
    JsonArray(Option<String>),
}

#[derive(Debug, Clone)]
pub(crate) struct InputOptions {
    pub(crate) splitting: Splitting,
    /// The first line to return. Earlier lines are skipped.
    pub(crate) from_line: u64,
    pub(crate) line_bytes_max: usize,
}

pub(crate) struct Input {
    /// The length of the file; none for standard input.
    pub(crate) file_bytes: Option<u64>,
    /// Dropping the receiver stops the reading thread, at the latest after the next line.
    pub(crate) chunks: mpsc::Receiver<Result<Chunk, ReadError>>,
}

impl Input {
    /// Starts to read a file or standard input. See [`Text`] for the supported formats.
    pub(crate) fn open(path: Option<&Path>, options: InputOptions) -> anyhow::Result<Self> {
        let (sender, chunks) = mpsc::channel(WAITING_CHUNKS_MAX);
        let InputOptions { splitting, from_line, line_bytes_max } = options;
        let splitter = match splitting {
            Splitting::Lines => Splitter::Lines,
            Splitting::Csv(options) => Splitter::Csv(Box::new(CsvReader::new(options, line_bytes_max))),
            Splitting::JsonArray(field) => Splitter::JsonArray(ArrayReader::new(field.as_deref())),
        };
        let reader = LineReader { splitter, from_line, line_bytes_max, sender, number: 1 };
        let Some(path) = path else {
            std::thread::spawn(move || reader.run(io::stdin().lock(), Source::Stream, || 0));
            return Ok(Self { file_bytes: None, chunks });
        };
        let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
        let metadata = file.metadata()?;
        let is_named_gzip = path.extension().is_some_and(|extension| extension == "gz");
        // A named pipe can pause like standard input.
        let source = if metadata.is_file() { Source::File { is_named_gzip } } else { Source::Stream };
        let shared = file.try_clone()?;
        let position = move || (&shared).stream_position().unwrap_or(0);
        std::thread::spawn(move || reader.run(file, source, position));
        Ok(Self { file_bytes: metadata.is_file().then_some(metadata.len()), chunks })
    }
}

enum Splitter {
    Lines,
    Csv(Box<CsvReader>),
    JsonArray(ArrayReader),
}

struct LineReader {
    splitter: Splitter,
    from_line: u64,
    line_bytes_max: usize,
    sender: mpsc::Sender<Result<Chunk, ReadError>>,
    /// The number of the line that is being read.
    number: u64,
}

impl LineReader {
    fn run(mut self, input: impl Read, source: Source, position: impl Fn() -> u64) {
        if let Err(source) = self.read(input, source, position) {
            // The receiver may have been dropped.
            let _ = self.sender.blocking_send(Err(ReadError { line: self.number, source }));
        }
    }

    fn read(&mut self, input: impl Read, source: Source, position: impl Fn() -> u64) -> io::Result<()> {
        let mut text = Text::decode(input, source)?;
        loop {
            let mut lines = Vec::new();
            let result = self.read_chunk(&mut text, &mut lines);
            if !lines.is_empty() {
                let chunk = Chunk { lines, file_position: position() };
                if self.sender.blocking_send(Ok(chunk)).is_err() {
                    return Ok(());
                }
            }
            if !result? {
                return Ok(());
            }
        }
    }

    /// Adds lines until the next read might block, so that typed lines are sent at once. Returns false at the end of
    /// the input.
    fn read_chunk(&mut self, text: &mut Text<'_>, lines: &mut Vec<(u64, Vec<u8>)>) -> io::Result<bool> {
        let mut bytes = 0;
        while lines.is_empty()
            || (lines.len() < CHUNK_LINES_MAX && bytes < CHUNK_BYTES && !text.reader.buffer().is_empty())
        {
            let Some(line) = self.read_one(text)? else { return Ok(false) };
            if self.number >= self.from_line {
                bytes += line.len();
                lines.push((self.number, line));
            }
            self.number += 1;
        }
        Ok(true)
    }

    fn read_one(&mut self, text: &mut Text<'_>) -> io::Result<Option<Vec<u8>>> {
        match &mut self.splitter {
            Splitter::Lines => read_line(text, self.line_bytes_max),
            Splitter::Csv(reader) => {
                let row = reader.next(text);
                self.number = reader.line;
                row
            }
            Splitter::JsonArray(reader) => reader.next(&mut text.reader, self.line_bytes_max),
        }
    }
}

#[cfg(test)]
mod tests;
