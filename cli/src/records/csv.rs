//! The rows of a CSV file as JSON objects. All values are strings, as they were typed.

mod header;
mod layout;
mod rows;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io;

use encoding_rs::Encoding;

use super::text::{Text, read_line};
use crate::output::message;
use layout::Layout;
use rows::{NO_SEPARATOR, QUOTES_ADVICE, Quotes, Row, RowParser};

/// The start of the input that determines its separator and its header.
const SAMPLE_LINES: usize = 200;
const SAMPLE_BYTES: usize = 1024 * 1024;

/// What the user has said about the file. The rest is detected.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
#[command(next_help_heading = "CSV input")]
pub(crate) struct CsvOptions {
    /// Split rows at this character, at tabs with `tab`, or not at all with `none` [default: detect comma, semicolon, tab or |]
    #[arg(long, value_name = "CHARACTER", value_parser = separator)]
    separator: Option<u8>,
    /// Set the meaning of quotes [default: doubled]
    #[arg(long, value_enum)]
    quotes: Option<Quotes>,
    /// Take the column names from this line, and skip the lines before it [default: detect title rows]
    #[arg(long, value_name = "LINE", value_parser = clap::value_parser!(u64).range(1..=SAMPLE_LINES as u64))]
    header_line: Option<u64>,
    /// Name the columns of a file that has no header
    #[arg(long, value_name = "NAME[,NAME…]", value_delimiter = ',', conflicts_with = "header_line")]
    columns: Vec<String>,
    /// Decode a file that is not in UTF-8 or UTF-16, for example with windows-1252
    #[arg(long, value_name = "NAME", value_parser = charset)]
    charset: Option<&'static Encoding>,
}

fn separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        b"none" => Ok(NO_SEPARATOR),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected one ASCII character, tab or none"),
    }
}

fn charset(name: &str) -> Result<&'static Encoding, &'static str> {
    let encoding = Encoding::for_label(name.as_bytes()).filter(|encoding| encoding.is_ascii_compatible());
    encoding.ok_or("expected a name such as windows-1252, latin2, macintosh or shift_jis; UTF-16 is detected")
}

#[derive(Default)]
pub(super) struct CsvReader {
    options: CsvOptions,
    bytes_max: usize,
    /// Lines that were read for the detection.
    sample: VecDeque<String>,
    /// Known after the first read.
    table: Option<(Layout, RowParser)>,
    has_warned_of_total: bool,
    has_warned_of_quotes: bool,
    /// The first line of the row that was read last, or that could not be read.
    pub(super) line: u64,
}

impl CsvReader {
    pub(super) fn new(options: CsvOptions, bytes_max: usize) -> Self {
        Self { options, bytes_max, line: 1, ..Self::default() }
    }

    /// The object of the next row that is not blank; none at the end.
    pub(super) fn next(&mut self, text: &mut Text<'_>) -> io::Result<Option<Vec<u8>>> {
        let (layout, mut parser) = match self.table.take() {
            Some(table) => table,
            None => self.detect(text)?,
        };
        let object = loop {
            let Some(row) = self.next_row(text, &mut parser)? else { break None };
            self.check_quotes(&row, layout.separator).map_err(io::Error::other)?;
            if let Some(object) = layout.object(&row).map_err(io::Error::other)? {
                if row.looks_like_total() && !std::mem::replace(&mut self.has_warned_of_total, true) {
                    message(&format!(
                        "warning: line {} looks like a total; it is stored like the other rows",
                        row.line
                    ));
                }
                break Some(object);
            }
        };
        self.table = Some((layout, parser));
        Ok(object)
    }

    fn check_quotes(&mut self, row: &Row, separator: u8) -> Result<(), String> {
        if row.has_stray_quote {
            return Err(format!("text after the closing quote of a cell: {QUOTES_ADVICE}"));
        }
        if self.options.quotes.is_some() || !row.may_be_several() {
            return Ok(());
        }
        let doubt = "a quoted cell spans lines that look like rows: use --quotes none if they are rows, otherwise --quotes doubled";
        // Commas and semicolons are common in text.
        if !b",;".contains(&separator) {
            return Err(doubt.to_owned());
        }
        if !std::mem::replace(&mut self.has_warned_of_quotes, true) {
            message(&format!("warning: line {}: {doubt}", row.line));
        }
        Ok(())
    }

    fn next_row(&mut self, text: &mut Text<'_>, parser: &mut RowParser) -> io::Result<Option<Row>> {
        loop {
            self.line = parser.first_line();
            let line = match self.sample.pop_front() {
                Some(line) => Some(line),
                None => self.read_line(text, parser.next_line())?,
            };
            let Some(line) = line else {
                return if parser.is_in_row() {
                    Err(io::Error::other(format!("a quoted cell has no closing quote: {QUOTES_ADVICE}")))
                } else {
                    Ok(None)
                };
            };
            if let Some(row) = parser.push(&line) {
                return Ok(Some(row));
            }
            if parser.row_bytes() > self.bytes_max {
                return Err(io::Error::other(format!(
                    "row too large, or a quoted cell has no closing quote: limit {} bytes; {QUOTES_ADVICE}",
                    self.bytes_max
                )));
            }
        }
    }

    fn detect(&mut self, text: &mut Text<'_>) -> io::Result<(Layout, RowParser)> {
        // If nothing is left to detect, rows that arrive slowly are sent at once.
        let lines_max = match (&self.options, self.options.columns.is_empty()) {
            (CsvOptions { separator: Some(_), .. }, false) => 0,
            (CsvOptions { separator: Some(_), header_line: Some(line), .. }, _) => *line,
            _ => SAMPLE_LINES as u64,
        };
        let mut bytes = 0;
        for number in 1..=lines_max {
            let Some(line) = self.read_line(text, number)? else { break };
            bytes += line.len();
            self.sample.push_back(line);
            if bytes > SAMPLE_BYTES && number > 1 {
                break;
            }
        }
        let layout =
            Layout::detect(self.sample.make_contiguous(), &self.options).map_err(io::Error::other)?;
        if layout.has_title {
            message(&format!(
                "the column names are in line {}; the lines before it are skipped",
                layout.header_line
            ));
        }
        if layout.header_may_be_data {
            message(&format!(
                "warning: line {} is taken as the column names; use --columns if it is a row, or confirm with --header-line",
                layout.header_line
            ));
        }
        if layout.header_line == 0 && layout.comments > 0 {
            message(&format!("the comments up to line {} are skipped", layout.comments));
        }
        let first_line = layout.header_line.max(layout.comments + 1);
        let parser = RowParser::new(layout.separator, self.options.quotes.unwrap_or_default(), first_line);
        self.sample.drain(..usize::try_from(first_line - 1).unwrap_or(0).min(self.sample.len()));
        Ok((layout, parser))
    }

    fn read_line(&self, text: &mut Text<'_>, number: u64) -> io::Result<Option<String>> {
        let Some(line) = read_line(text, self.bytes_max)? else { return Ok(None) };
        let charset = self.options.charset.unwrap_or(encoding_rs::UTF_8);
        let decoded =
            charset.decode_without_bom_handling_and_without_replacement(&line).ok_or_else(|| {
                let advice = "save the file as UTF-8, or name its encoding, as in --charset windows-1252";
                io::Error::other(format!("line {number} is not in {}: {advice}", charset.name()))
            })?;
        // Files that were joined have a byte order mark at the start of each part.
        Ok(Some(decoded.trim_start_matches('\u{feff}').to_owned()))
    }
}
