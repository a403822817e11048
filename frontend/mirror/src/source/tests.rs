//! Goal: source files are read as people write them, and SCRAM agrees with its standard. The calls are tested against
//! real brokers, in `testing/mirrors`.

use std::path::Path;

use super::login::scram_proof;
use super::settings::{Sasl, Settings};

const FILE: &str = "bootstrap.servers=SASL_SSL://a:1, b,[::1]:3,\n# A comment.\nsecurity.protocol = sasl_ssl \n\n\
                    sasl.mechanisms=PLAIN\nsasl.username=ü\nsasl.password=s3cret #=\\\nsession.timeout.ms=45000\n";

fn parse(text: &str) -> Result<Settings, String> {
    Settings::parse(text.as_bytes(), Path::new(""))
}

#[test]
fn line_ends_and_byte_order_marks_change_nothing() {
    for text in [
        FILE.trim().to_owned(),
        FILE.replace('\n', "\r\n"),
        FILE.replace('\n', "\r"),
        format!("\u{feff}{FILE}"),
    ] {
        let settings = parse(&text).unwrap();
        assert_eq!(settings.bootstrap, ["a:1", "b:9092", "[::1]:3"]);
        let expected =
            Sasl::Password { mechanism: "PLAIN", user: "ü".into(), password: "s3cret #=\\".into() };
        assert!(settings.tls.is_some() && settings.sasl == Some(expected));
    }
}

#[test]
fn mistakes_are_named_without_secrets() {
    for (right, wrong, expected) in [
        ("security.protocol", "securty.protocol", "a prefix differs"),
        ("password=s3cret", "password: s3cret", "line 7: expected name=value"),
        ("sasl.password", "sasl.username", "line 7: sasl.username is already set in line 6"),
        ("sasl.password", "sasl.pasword", "sasl.password is missing"),
        ("session.timeout.ms", "ssl.key.password", "line 8: ssl.key.password is unknown"),
        ("session.timeout.ms=", "schema.registry.url=http://u:s3cret@a:", "without credentials"),
        ("a:1", "a:65536", "expected host:port"),
        ("ü", "\0", "UTF-8"),
    ] {
        let error = parse(&FILE.replace(right, wrong)).err().unwrap();
        assert!(error.contains(expected) && !error.contains("s3cret"), "{error}");
    }
}

#[test]
fn scram_gives_the_example_of_rfc_7677_and_refuses_weak_challenges() {
    let prove =
        |challenge: &str| scram_proof("SCRAM-SHA-256", "pencil", "n=user,r=rOprNGfwEbeRWgbNEkqO", challenge);
    let challenge = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    let (last, signature) = prove(challenge).unwrap();
    assert!(last.ends_with("$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="), "{last}");
    assert_eq!(signature, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    for (right, wrong) in [("4096", "1"), ("4096", "4000000000"), ("rOpr", "else")] {
        assert_eq!(prove(&challenge.replace(right, wrong)), None);
    }
}
