use serde_json::{Value, json};

use super::*;

#[test]
fn only_a_missing_description_is_written_from_the_facts() {
    let set = |facts: &mut Facts| {
        facts.partition = Some(PartitionIndex(3));
        facts.limit = Some(7);
    };
    let described = Problem::of(ErrorCode::InvalidValue).with(set).described();
    assert_eq!(
        described,
        Problem::new(ErrorCode::InvalidValue, "invalid value: partition 3, limit 7").with(set)
    );
    assert_eq!(Problem::of(ErrorCode::Conflict).described().detail, "conflict");
    assert_eq!(Problem::new(ErrorCode::Conflict, "taken").with(set).described().detail, "taken");
}

#[test]
fn each_reason_is_encoded_as_one_additional_field() {
    for &reason in Reason::ALL {
        let plain = Problem::new(reason.code(), "text");
        let problem = plain.clone().with_reason(reason);
        let expected = json!({"code": reason.code(), "detail": "text", "reason": reason.as_str()});
        let bytes = rmp_serde::to_vec_named(&problem).unwrap();
        assert_eq!(rmp_serde::from_slice::<Value>(&bytes).unwrap(), expected);
        assert_eq!(rmp_serde::from_slice::<Problem>(&bytes).unwrap().reason(), Some(reason));

        let document = ProblemDocument::from_problem(&problem, None);
        let mut expected = json!(ProblemDocument::from_problem(&plain, None));
        assert_eq!(expected.get("reason"), Some(&Value::Null));
        expected["reason"] = reason.as_str().into();
        assert_eq!(json!(document), expected);
        assert_eq!(serde_json::from_value::<ProblemDocument>(expected).unwrap(), document);
        assert_eq!((document.reason(), document.retryable), (Some(reason), reason.retryable()));
        assert_eq!(problem.without_reason(), plain);
    }
}

#[test]
fn each_sentence_is_complete() {
    for &reason in Reason::ALL {
        let detail = Problem::because(reason).described().detail;
        assert!(!detail.is_empty() && !detail.contains('{'), "{reason}: {detail}");
    }
    let full = Problem::because(Reason::RegistryFull).with(|facts| {
        facts.expected = Some("versions_per_subject".to_owned());
        facts.limit = Some(7);
    });
    assert_eq!(full.described().detail, "schema registry full: limit 7 versions per subject");
}

#[test]
fn an_unknown_reason_is_passed_on() {
    let sent = json!({"code": "too_many_requests", "detail": "", "facts": {"limit": 1}, "reason": "newer"});
    let problem = serde_json::from_value::<Problem>(sent.clone()).unwrap();
    assert_eq!((problem.reason(), problem.has_reason(), json!(problem)), (None, true, sent));
    let document = ProblemDocument::from_problem(&problem, None);
    assert_eq!((document.reason(), document.reason_name()), (None, Some("newer")));
}

#[test]
fn a_reason_stays_with_its_code() {
    let full = Problem::because(Reason::GroupFull);
    assert_eq!(full.clone().with_code(full.code).with_detail("text".to_owned()).reason(), full.reason());
    assert_eq!(
        json!(full.with_code(ErrorCode::OutcomeUnknown)),
        json!({"code": "outcome_unknown", "detail": ""})
    );
    assert!(!Problem::of(ErrorCode::NotLeader).with_reason(Reason::GroupFull).has_reason());
}
