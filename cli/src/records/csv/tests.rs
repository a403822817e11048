use clap::Parser;

use super::*;
use crate::records::text::Source;

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    options: CsvOptions,
}

/// The objects with their lines, or the error with its line.
fn read(file: &[u8], options: &str) -> Result<Vec<(u64, String)>, String> {
    let arguments = Arguments::parse_from(std::iter::once("csv").chain(options.split_whitespace()));
    let mut text = Text::decode(file, Source::File { is_named_gzip: false }).unwrap();
    let mut reader = CsvReader::new(arguments.options, 1_000);
    let mut objects = Vec::new();
    while let Some(object) = reader.next(&mut text).map_err(|error| format!("{}: {error}", reader.line))? {
        objects.push((reader.line, String::from_utf8(object).unwrap()));
    }
    Ok(objects)
}

fn objects(file: &[u8], options: &str) -> Vec<String> {
    let read =
        read(file, options).unwrap_or_else(|error| panic!("{}: {error}", String::from_utf8_lossy(file)));
    read.into_iter().map(|(_, object)| object).collect()
}

#[test]
fn files_as_people_save_them_give_the_records_of_the_clean_file() {
    let expected =
        [r#"{"id":"007","city":"Zürich","price":"1,50"}"#, r#"{"id":"8","city":"","price":"2,5"}"#];
    let clean = "id,city,price\n007,Zürich,\"1,50\"\n8,,\"2,5\"\n";
    let utf16: Vec<u8> = "\u{feff}id\tcity\tprice\r\n007\tZürich\t1,50\r\n8\t\t2,5"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for file in [
        clean.to_owned(),
        format!("\u{feff}{}", clean.replace('\n', "\r\n")),
        clean.replace('\n', "\r"),
        clean.replace('\n', ",,\n"),
        clean.replace('\n', "\n\n,,\n  \n"),
        format!("Prices as of today\n\n{clean}"),
        format!("Prices,,\n,,\nExported by sales,,\n{clean}"),
        format!("# a\n# b\n# c\n# d\n{clean}"),
        "id;city;price\n007;Zürich;1,50\n8;;2,5\n".to_owned(),
        "sep=;\nid;city;price\n007;Zürich;1,50\n8;;2,5\n".to_owned(),
        "\"id\"|\"city\"|\"price\"\n\"007\"|\"Zürich\"|\"1,50\"\n\"8\"|\"\"|\"2,5\"".to_owned(),
        "id; city; price\n007; Zürich; 1,50\n8; ; 2,5\n".to_owned(),
        ";id;city;price\n;007;Zürich;1,50\n;8;;2,5\n".to_owned(),
        "id;city;price\n007;Zürich;1,50\n\u{feff}id;city;price\n8;;2,5\n".to_owned(),
    ] {
        assert_eq!(objects(file.as_bytes(), ""), expected, "{file:?}");
    }
    assert_eq!(objects(&utf16, ""), expected);
    assert_eq!(objects(b"id;city;price\n007;Z\xfcrich;1,50\n8;;2,5", "--charset windows-1252"), expected);
    assert_eq!(
        objects("007:Zürich:1,50\n8::2,5".as_bytes(), "--separator : --columns id,city,price"),
        expected
    );
}

#[test]
fn comments_at_the_start_are_not_the_header() {
    let (header, rows) = ("time,distance,angle\n", "0.5,12,90\n1.0,14,91\n");
    let expected =
        [r#"{"time":"0.5","distance":"12","angle":"90"}"#, r#"{"time":"1.0","distance":"14","angle":"91"}"#];
    for comments in [
        "# Sensor 4\n# Columns: time,distance,angle\n# Units: s,m,deg\n",
        "#Columns: time,distance,angle\n\n",
        "# time,distance,angle\n",
        "## a,\"b\n#\n# c;d\n# e;f\n# g;h\n# i;j\n",
    ] {
        assert_eq!(objects(format!("{comments}{header}{rows}").as_bytes(), ""), expected, "{comments}");
        assert_eq!(
            objects(format!("{comments}{rows}").as_bytes(), "--columns time,distance,angle"),
            expected
        );
    }
    assert_eq!(
        objects(b"# Columns: name,city\nname,city\nada,york\n", ""),
        [r#"{"name":"ada","city":"york"}"#]
    );
    assert_eq!(objects(b"# x\n# of items,name\n3,hat\n", ""), [r##"{"# of items":"3","name":"hat"}"##]);
    assert_eq!(objects(b"#hex,name\n#ff0000,red\n", ""), [r##"{"#hex":"#ff0000","name":"red"}"##]);
    for file in [format!("# Columns: {header}{rows}"), "# name,city\nada,york\nbob,rome\n".to_owned()] {
        assert!(read(file.as_bytes(), "").unwrap_err().contains("--header-line"), "{file}");
    }
}

#[test]
fn rows_have_the_number_of_their_first_line() {
    let read = read(b"Notes,\n\nid,text\n1,\"a\r\n\r\n\"\"b\"\"\"\n\n2,c\n", "").unwrap();
    assert_eq!(
        read,
        [(4, r#"{"id":"1","text":"a\n\n\"b\""}"#.to_owned()), (8, r#"{"id":"2","text":"c"}"#.to_owned())]
    );
}

#[test]
fn odd_tables_are_read() {
    assert_eq!(objects(b"name\nAda\nname\n", ""), [r#"{"name":"Ada"}"#, r#"{"name":"name"}"#]);
    assert_eq!(objects(b",a\n0,x\n", ""), [r#"{"column_1":"0","a":"x"}"#]);
    assert_eq!(objects(b"x\nitem,2025\nhat,3\n", "--header-line 2"), [r#"{"item":"hat","2025":"3"}"#]);
    assert!(objects(b"", "").is_empty() && objects(b"a,b\n", "").is_empty());
}

#[test]
fn doubts_and_faults_are_errors_with_their_line_and_cause() {
    let unclosed = format!("a,b\n1,2\n3,\"x\n{}", "4,5\n".repeat(1_000));
    for (file, expected) in [
        (
            &b"2013,UA\n2014,AA\n"[..],
            "1: line 1 does not look like column names: it contains \"2013\"; use --header-line or --columns",
        ),
        (b"a,,c\nx,y,z\n", "1: line 1 does not look like column names: it has no name for column 2"),
        (b"a,b,a\n1,2,3\n", "1: two columns have the name \"a\""),
        (b"a,b\n1,2\n3,4,5\n6,7\n", "3: row has 3 cells, expected 2"),
        (b"a,b\n1,2\n3,4\n5", "4: row has 1 cells, expected 2"),
        (b"a,b\n1,2\n3,\"x\n4,5\n", "3: a quoted cell has no closing quote"),
        (unclosed.as_bytes(), "3: row too large, or a quoted cell has no closing quote"),
        (b"a,b\n1,Z\xfcrich\n", "1: line 2 is not in UTF-8: save the file as UTF-8, or name its encoding"),
    ] {
        let error = read(file, "").unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn an_ambiguous_file_names_the_option_that_reads_it_as_typed() {
    let addresses = format!("address\n{}Flat 1; Elm Road\nUnit 2; Oak Lane\n", "Main Street\n".repeat(8));
    for (file, option, count, first) in [
        (
            "id\ttitle\n1\t\"Blue\" Monday\n2\t\"Wait, she said\n3\tx\n4\tA 12\" record\n",
            "--quotes none",
            4,
            r#"\"Blue\" Monday"#,
        ),
        ("id\ttitle\n1\t\"Wait\n2\tx\n3\tA 12\"\n", "--quotes none", 3, r#"\"Wait"#),
        ("id\ttitle\n1\t\"a\nb\tc\"\n", "--quotes doubled", 1, r"a\nb\tc"),
        ("id,text\n1,\"say \\\"hi\\\" now\"\n", "--quotes backslash", 1, r#"say \"hi\" now"#),
        (
            "address\n1 Elm Road\n2 Elm Road\n3 Oak Lane; rear\n4 Main St; Apt 2\n",
            "--separator none",
            4,
            "1 Elm Road",
        ),
        (addresses.as_str(), "--separator none", 10, "Main Street"),
        ("address\n1 Elm Road, Leeds\n2 Oak Lane, York\n", "--separator none", 2, "1 Elm Road, Leeds"),
        ("Ada,ada@example.com\nBob,bob@example.com\n", "--columns=a,b", 2, "Ada"),
        ("A-17,hat\nA-18,coat\n", "--columns=a,b", 2, "A-17"),
        ("Ada,London\nBob,Paris\nEve,London\n", "--columns=a,b", 3, "Ada"),
    ] {
        let error = read(file.as_bytes(), "").unwrap_err();
        assert!(error.contains(option.split('=').next().unwrap()), "{file}: {error}");
        let objects = objects(file.as_bytes(), option);
        assert_eq!(objects.len(), count, "{file}");
        assert!(objects[0].contains(&format!(":\"{first}\"")), "{objects:?}");
    }
}

#[test]
fn quotes_and_names_that_are_only_unusual_need_no_option() {
    assert_eq!(objects(b"\"Best\" of May\nid,size\n1,12\" disc\n", ""), [r#"{"id":"1","size":"12\" disc"}"#]);
    assert_eq!(objects(b"path,id\n\"C:\\\",1\n", ""), [r#"{"path":"C:\\","id":"1"}"#]);
    assert_eq!(
        objects(b"Name,Address 1\nAda,3 Oak Lane\n", ""),
        [r#"{"Name":"Ada","Address 1":"3 Oak Lane"}"#]
    );
    assert_eq!(objects(b"col1,col2\nval1,val2\n", ""), [r#"{"col1":"val1","col2":"val2"}"#]);
    assert_eq!(objects(b"id,type\n1,type\n", ""), [r#"{"id":"1","type":"type"}"#]);
    assert_eq!(
        objects(b"id,to\n1,\"Elm Road\nLeeds, UK\"\n", ""),
        [r#"{"id":"1","to":"Elm Road\nLeeds, UK"}"#]
    );
}
