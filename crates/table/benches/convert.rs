//! Converts the lines of a file to Parquet, first to find the columns and then to write them: `convert [FILE [COPIES]]`.
//!
//! `compare.py` measures the CPU time and the memory of this program.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::print_stdout,
    reason = "a benchmark reads its input and prints its result"
)]

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::time::Instant;

use carnax_table::{Columns, Content, Record, Survey, Writer};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cli/samples/flights.ndjson");

fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let path = arguments.next().unwrap_or_else(|| SAMPLE.to_owned());
    let copies = arguments.next().map_or(Ok(1), |copies| copies.parse())?;
    let start = Instant::now();

    let mut survey = Survey::new(&Columns::default(), &[]);
    read(&path, copies, |record| {
        survey.add(record);
        Ok(())
    })?;
    let columns = survey.finish();

    let (mut writer, mut runs) = (Writer::new(&columns)?, Vec::new());
    read(&path, copies, |record| {
        if writer.is_full() {
            runs.push(std::mem::replace(&mut writer, Writer::new(&columns)?).finish("", Vec::new())?.0);
        }
        Ok(writer.add(record)?)
    })?;
    runs.push(writer.finish("", Vec::new())?.0);

    let totals: carnax_table::Totals = runs.iter().map(|run| run.totals()).sum();
    println!("{}", serde_json::json!({"seconds": start.elapsed().as_secs_f64(), "totals": totals}));
    Ok(())
}

fn read(path: &str, copies: u32, mut each: impl FnMut(&Record<'_>) -> Result<()>) -> Result<()> {
    let (mut line, mut offset) = (Vec::new(), 0_u64);
    for _ in 0..copies {
        let mut file = BufReader::with_capacity(1 << 20, File::open(path)?);
        while file.read_until(b'\n', &mut line)? > 0 {
            let timestamp_ms = 1_700_000_000_000 + offset.cast_signed() / 100;
            each(&Record {
                offset,
                timestamp_ms,
                value: Some(&line),
                content: Content::Plain,
                ..Record::default()
            })?;
            offset += 1;
            line.clear();
        }
    }
    Ok(())
}
