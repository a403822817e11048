use clap::CommandFactory;

use super::*;

#[test]
fn documented_settings_are_current() {
    carnax_tidy::check_settings(Options::command());
}

#[test]
fn defaults_match_the_design_and_sizes_accept_units() {
    let settings = Settings::new(vec!["a:1".to_owned()], "memory://x".parse().unwrap());
    assert_eq!(settings.append.segment_bytes, 8 << 20);
    assert_eq!(settings.append.linger, None);
    assert!(settings.calls.deadline < Duration::from_secs(10));
    assert!(settings.calls.try_timeout * 3 < settings.calls.deadline);
    assert_eq!(parse_bytes("64KiB"), Ok(65_536));
    for invalid in ["", "x", "-1", "0", "99999999999999999999", "9999999GiB"] {
        assert!(parse_bytes(invalid).is_err(), "{invalid}");
    }
    assert_eq!(parse_segment_bytes("128MiB"), Ok(OPEN_SEGMENT_BYTES_MAX));
    assert_eq!(parse_segment_bytes("129MiB"), Err("too large: limit 134217728 bytes".to_owned()));
    assert!(settings.append.append_memory_bytes >= settings.append_memory_bytes_min());
}

#[test]
fn put_requests_are_limited_where_they_have_a_price_and_no_linger_is_set() {
    let rate = |url: &str, arguments: &[&str]| {
        let required = ["carnax-frontend", "--metadata", "a:1", "--object-store", url];
        let options = Options::try_parse_from(required.iter().chain(arguments)).unwrap();
        let budget = options.settings.append.put_budget(&options.settings.object_store);
        budget.map(|budget| [budget.shared_per_second, budget.ceiling_per_second])
    };
    for url in ["s3://bucket", "gs://bucket", "az://container"] {
        assert_eq!(rate(url, &[]), Some([4.0, 25.0]), "{url}");
    }
    assert_eq!(rate("file:///tmp/x", &[]), None);
    assert_eq!(rate("s3://bucket", &["--linger-ms", "0"]), None);
    assert_eq!(rate("s3://bucket", &["--linger-ms", "0", "--puts-per-second", "0.5"]), Some([0.5, 0.5]));
    for invalid in ["0", "-1", "NaN", "20000", "x"] {
        assert!(parse_rate(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn network_access_without_a_token_must_be_enabled_explicitly() {
    let rule = |listen: &str, access: Option<AccessRule>| {
        let mut settings = Settings::new(vec!["a:1".to_owned()], "memory://x".parse().unwrap());
        settings.access = access;
        settings.token_requirement_on(listen)
    };
    let everywhere = ["127.0.0.1:8080", "0.0.0.0:8080", "[::]:8080", "10.0.0.1:80", "frontend:80"];
    for listen in everywhere {
        assert_eq!(rule(listen, Some(AccessRule::Tokens)), Some(TokenRequirement::Always), "{listen}");
        assert_eq!(
            rule(listen, Some(AccessRule::OpenToTheNetwork)),
            Some(TokenRequirement::IfAnyExist),
            "{listen}"
        );
    }
    for listen in &everywhere[1..] {
        assert_eq!(rule(listen, None), Some(TokenRequirement::Always), "{listen}");
        assert_eq!(rule(listen, Some(AccessRule::Open)), None, "{listen}");
    }
    for listen in ["127.0.0.1:8080", "[::1]:8080", "localhost:0"] {
        assert_eq!(rule(listen, None), Some(TokenRequirement::IfAnyExist), "{listen}");
        assert_eq!(rule(listen, Some(AccessRule::Open)), Some(TokenRequirement::IfAnyExist), "{listen}");
    }
}

#[test]
fn the_command_line_accepts_several_metadata_nodes() {
    let line =
        ["carnax-frontend", "--metadata", "a:1,b:2", "--object-store", "file:///tmp/x", "--linger-ms", "5"];
    let settings = Options::try_parse_from(line).unwrap().settings;
    assert_eq!(settings.metadata, ["a:1", "b:2"]);
    assert_eq!(settings.append.linger, Some(Duration::from_millis(5)));
}
