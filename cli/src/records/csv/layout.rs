//! Finds the separator and the column names of a file. Where its start can be read in two ways, the error names the option that decides.

use std::collections::BTreeSet;

use super::CsvOptions;
use super::header::{commonest_width, differs_from_rows, find_header};
use super::rows::{QUOTES_ADVICE, Quotes, Row, RowParser};

/// If several fit equally well, the last one counts.
const SEPARATORS: [u8; 4] = *b"|,;\t";
/// Spreadsheets have up to 16,384.
pub(super) const COLUMNS_MAX: usize = 100_000;

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) separator: u8,
    /// 0 if there is none.
    pub(super) header_line: u64,
    /// The last line of the comments at the start of the file; 0 if there are none.
    pub(super) comments: u64,
    /// Whether text before the header was detected as a title.
    pub(super) has_title: bool,
    /// Whether nothing distinguishes the detected header from a row.
    pub(super) header_may_be_data: bool,
    /// Empty for a column without a name.
    names: Vec<String>,
    /// Whether the file has a space after each separator.
    is_spaced: bool,
}

impl Layout {
    pub(super) fn detect(lines: &[String], options: &CsvOptions) -> Result<Self, String> {
        // Excel's declaration, as in `sep=;`.
        let declared =
            lines.first().and_then(|line| line.trim_matches('"').strip_prefix("sep=")?.bytes().next());
        let first_line = 1 + u64::from(declared.is_some());
        let from = |first_line| Self::detect_from(lines, options, declared, first_line);
        let leading = (1..).zip(lines).skip_while(|(number, _)| *number < first_line);
        let leading = leading.take_while(|(_, line)| is_comment(line) || line.trim().is_empty());
        let comments = leading.filter(|(_, line)| is_comment(line)).map(|(number, _)| number);
        let Some(last) = comments.last().filter(|_| options.header_line.is_none()) else {
            return from(options.header_line.unwrap_or(first_line));
        };
        // NumPy writes its header as the last comment, and a column may be called `# of items`.
        let commented =
            from(last).ok().filter(|layout| layout.header_line == last && !layout.names[0].contains(':'));
        match (from(last + 1), commented) {
            (Ok(below), Some(commented))
                if below.header_may_be_data && below.names[1..] != commented.names[1..] =>
            {
                Err(format!(
                    "the column names can be in the comment in line {last}, or in line {}: use --header-line",
                    below.header_line
                ))
            }
            (Ok(below), _) => Ok(Self { has_title: below.header_line > 0, comments: last, ..below }),
            (Err(_), Some(mut commented)) => {
                if let Some(word) = commented.names[0].strip_prefix("# ").filter(|name| !name.contains(' ')) {
                    commented.names[0] = word.to_owned();
                }
                Ok(Self { has_title: last > first_line, comments: last, ..commented })
            }
            (Err(error), None) => Err(error),
        }
    }

    fn detect_from(
        lines: &[String],
        options: &CsvOptions,
        declared: Option<u8>,
        first_line: u64,
    ) -> Result<Self, String> {
        let rows_with = |separator| rows(lines, separator, options.quotes.unwrap_or_default(), first_line);
        let separator = options.separator.or(declared).unwrap_or_else(|| {
            let fitting = SEPARATORS.map(|separator| (commonest_width(&rows_with(separator)), separator));
            let fitting = fitting.into_iter().filter(|((_, width), _)| *width > 1);
            fitting.max_by_key(|(fit, _)| *fit).map_or(b',', |(_, separator)| separator)
        });
        let without_header = Self {
            separator,
            header_line: 0,
            comments: 0,
            has_title: false,
            header_may_be_data: false,
            names: options.columns.clone(),
            is_spaced: false,
        };
        let rows = rows_with(separator);
        let layout = match rows.first() {
            _ if !options.columns.is_empty() => without_header,
            None if lines.iter().all(|line| line.trim().is_empty()) => without_header,
            None => {
                return Err(format!(
                    "no row with column names, or a quoted cell has no closing quote: {QUOTES_ADVICE}"
                ));
            }
            Some(first) => {
                let header = if options.header_line.is_some() { first } else { find_header(&rows)? };
                Self {
                    separator,
                    header_line: header.line,
                    comments: 0,
                    has_title: header.line > first.line,
                    header_may_be_data: options.header_line.is_none() && !differs_from_rows(header, &rows),
                    names: header.cells.iter().map(|name| name.trim().to_owned()).collect(),
                    is_spaced: header.cells.len() > 1
                        && header.cells[1..].iter().all(|name| name.starts_with(' ')),
                }
            }
        };
        if layout.names.len() > COLUMNS_MAX {
            return Err(format!("too many columns: {}, limit {COLUMNS_MAX}", layout.names.len()));
        }

        let mut seen = BTreeSet::new();
        match layout.names.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
            Some(name) => Err(format!("two columns have the name {name:?}: rename one")),
            None => Ok(layout),
        }
    }

    /// The JSON object of a row. None for a blank row and for the header, which joined files repeat.
    pub(super) fn object(&self, row: &Row) -> Result<Option<Vec<u8>>, String> {
        let is_header = self.header_line > 0
            && row.cells.iter().map(|cell| cell.trim()).eq(self.names.iter().map(String::as_str));
        if row.filled() == 0 || (is_header && (row.line == self.header_line || self.names.len() > 1)) {
            return Ok(None);
        }
        let named = self.names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        if row.cells.len() < named
            || row.cells.iter().skip(self.names.len()).any(|cell| !cell.trim().is_empty())
        {
            let separator = char::from(self.separator);
            let option = if named == 1 { "--separator none" } else { "--separator or --quotes" };
            return Err(format!(
                "row has {} cells, expected {named} (separator: {separator:?}); correct the row, or use {option}",
                row.cells.len()
            ));
        }
        let mut object = Vec::from(b"{");
        for (index, (name, cell)) in self.names.iter().zip(&row.cells).enumerate() {
            let numbered = name.is_empty().then(|| format!("column_{}", index + 1));
            if numbered.is_some() && cell.trim().is_empty() {
                continue;
            }
            if object.len() > 1 {
                object.push(b',');
            }
            let cell = cell.strip_prefix(' ').filter(|_| self.is_spaced && index > 0).unwrap_or(cell);
            serde_json::to_writer(&mut object, numbered.as_ref().unwrap_or(name))
                .map_err(|error| error.to_string())?;
            object.push(b':');
            serde_json::to_writer(&mut object, cell).map_err(|error| error.to_string())?;
        }
        object.push(b'}');
        Ok(Some(object))
    }
}

/// Values and names also begin with `#`, as in `#ff0000` and `#id`, so that alone makes no comment.
fn is_comment(line: &str) -> bool {
    line.trim_end().strip_prefix('#').is_some_and(|text| {
        let first_cell = text.split(SEPARATORS.map(char::from)).next().unwrap_or_default();
        text.is_empty() || text.starts_with([' ', '#']) || first_cell.trim_end().contains([':', ' '])
    })
}

/// The rows from a line on that are not blank.
fn rows(lines: &[String], separator: u8, quotes: Quotes, first_line: u64) -> Vec<Row> {
    let mut parser = RowParser::new(separator, quotes, first_line);
    let lines = (1..).zip(lines).filter(|(number, _)| *number >= first_line);
    lines.filter_map(|(_, line)| parser.push(line)).filter(|row| row.filled() > 0).collect()
}
