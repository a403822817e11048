//! Joins lines to rows, and splits them into cells.

/// The separator of a file with one column. No line contains it.
pub(super) const NO_SEPARATOR: u8 = b'\n';

pub(super) const QUOTES_ADVICE: &str =
    r#"use --quotes none if quotes are text, or --quotes backslash if they are written as \""#;

/// What quotes mean.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Quotes {
    /// Quotes enclose cells, and a quote inside a cell is doubled
    #[default]
    Doubled,
    /// Quotes enclose cells, and a quote inside a cell is escaped with a backslash
    Backslash,
    /// Quotes are ordinary text
    None,
}

#[derive(Debug)]
pub(super) struct Row {
    /// Its first line.
    pub(super) line: u64,
    pub(super) cells: Vec<String>,
    /// Whether text follows the closing quote of a cell, so that the file uses quotes in another way.
    pub(super) has_stray_quote: bool,
    /// The number of cells in each of its lines if quotes were text, unless the lines differ.
    line_width: Option<usize>,
}

impl Row {
    pub(super) fn looks_like_total(&self) -> bool {
        let first =
            self.cells.iter().map(|cell| cell.trim().trim_end_matches(':')).find(|cell| !cell.is_empty());
        first.is_some_and(|first| {
            ["total", "totals", "grand total", "subtotal", "sum"]
                .iter()
                .any(|word| first.eq_ignore_ascii_case(word))
        })
    }

    /// Whether a quoted cell joins lines of which each would be a complete row.
    pub(super) fn may_be_several(&self) -> bool {
        self.cells.len() > 1
            && self.line_width == Some(self.cells.len())
            && self.cells.iter().any(|cell| cell.contains('\n'))
    }

    /// The number of cells that are not blank.
    pub(super) fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.trim().is_empty()).count()
    }
}

/// Where the parser is in a cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    Start,
    Unquoted,
    Quoted,
    AfterQuotes,
}

pub(super) struct RowParser {
    separator: u8,
    quotes: Quotes,
    next_line: u64,
    /// The row that continues in the next line.
    row: Option<Row>,
    cell: Vec<u8>,
    row_bytes: usize,
}

impl RowParser {
    pub(super) fn new(separator: u8, quotes: Quotes, first_line: u64) -> Self {
        Self { separator, quotes, next_line: first_line, row: None, cell: Vec::new(), row_bytes: 0 }
    }

    pub(super) fn next_line(&self) -> u64 {
        self.next_line
    }

    /// The first line of the row that the next line belongs to.
    pub(super) fn first_line(&self) -> u64 {
        self.row.as_ref().map_or(self.next_line, |row| row.line)
    }

    pub(super) fn is_in_row(&self) -> bool {
        self.row.is_some()
    }

    /// The size of the unfinished row.
    pub(super) fn row_bytes(&self) -> usize {
        self.row_bytes
    }

    /// Returns the row that ends with this line. Empty lines are no rows.
    pub(super) fn push(&mut self, line: &str) -> Option<Row> {
        self.next_line += 1;
        if line.is_empty() && self.row.is_none() {
            return None;
        }
        let mut position = if self.row.is_some() { Position::Quoted } else { Position::Start };
        let width = line.split(char::from(self.separator)).count();
        let mut row = self.row.take().unwrap_or(Row {
            line: self.next_line - 1,
            cells: Vec::new(),
            has_stray_quote: false,
            line_width: Some(width),
        });
        row.line_width = row.line_width.filter(|first| *first == width || line.is_empty());
        let mut bytes = line.bytes().peekable();
        while let Some(byte) = bytes.next() {
            match (position, byte) {
                (Position::Quoted, b'\\') if self.quotes == Quotes::Backslash => {
                    self.cell.push(bytes.next_if(|next| matches!(*next, b'"' | b'\\')).unwrap_or(byte));
                }
                (Position::Quoted, b'"') => match bytes.next_if_eq(&b'"') {
                    Some(quote) => self.cell.push(quote),
                    None => position = Position::AfterQuotes,
                },
                (Position::Quoted, _) => self.cell.push(byte),
                _ if byte == self.separator => {
                    self.end_cell(&mut row);
                    position = Position::Start;
                }
                (Position::Start, b'"') if self.quotes != Quotes::None => position = Position::Quoted,
                (Position::AfterQuotes, _) => {
                    row.has_stray_quote |= !byte.is_ascii_whitespace();
                    self.cell.push(byte);
                }
                (Position::Start | Position::Unquoted, _) => {
                    self.cell.push(byte);
                    position = Position::Unquoted;
                }
            }
        }
        if position != Position::Quoted {
            self.end_cell(&mut row);
            self.row_bytes = 0;
            return Some(row);
        }
        self.cell.push(b'\n');
        self.row_bytes += line.len() + 1;
        self.row = Some(row);
        None
    }

    fn end_cell(&mut self, row: &mut Row) {
        row.cells.push(String::from_utf8_lossy(&self.cell).into_owned());
        self.cell.clear();
    }
}
