//! Lines as the values of records: a first run, a second one that may conflict with it, and a rebuild.

use carnax_table::{Columns, Content, Record, Survey, Writer};

pub(crate) fn fuzz(data: &[u8]) {
    let record = |value| Record { value: Some(value), content: Content::Plain, ..Record::default() };
    let records: Vec<_> = data.split(|byte| *byte == b'\n').map(record).collect();
    let (first, second) = records.split_at(records.len() / 2);
    let columns = export(&export(&Columns::default(), first), second);
    export(&columns.widened(), &records);
}

fn export(columns: &Columns, records: &[Record<'_>]) -> Columns {
    let mut survey = Survey::new(columns, &[]);
    records.iter().for_each(|record| survey.add(record));
    let columns = survey.finish();
    let mut names = std::collections::BTreeSet::new();
    assert!(columns.describe().iter().all(|(name, _)| !name.is_empty() && names.insert(name.to_lowercase())));

    let mut writer = Writer::new(&columns).expect("surveyed columns are valid");
    records.iter().for_each(|record| writer.add(record).expect("any record is a row"));
    let (run, _) = writer.finish("run", Vec::new()).expect("all columns have all rows");
    assert_eq!(run.totals().rows, records.len() as u64);
    columns
}
