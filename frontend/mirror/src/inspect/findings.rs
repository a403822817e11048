//! The result of an examination.

use std::collections::BTreeMap;
use std::fmt::Display;

use serde::Serialize;
use utoipa::ToSchema;

#[derive(Debug, Serialize, ToSchema)]
pub struct MirrorFinding {
    severity: MirrorSeverity,
    /// A human-readable description.
    text: String,
    /// The topics, groups or schemas to which it applies.
    subjects: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum MirrorSeverity {
    Note,
    Warning,
    Error,
}

/// Joins equal texts, so that a default of the brokers is reported once, and not for each topic.
#[derive(Debug, Default)]
pub(super) struct Findings(BTreeMap<(MirrorSeverity, String), Vec<String>>);

impl Findings {
    pub(super) fn note(&mut self, subject: &str, text: impl Display) {
        self.add(MirrorSeverity::Note, subject, &text);
    }

    pub(super) fn warn(&mut self, subject: &str, text: impl Display) {
        self.add(MirrorSeverity::Warning, subject, &text);
    }

    pub(super) fn error(&mut self, subject: &str, text: impl Display) {
        self.add(MirrorSeverity::Error, subject, &text);
    }

    pub(super) fn append(&mut self, other: Self) {
        other.0.into_iter().for_each(|(key, subjects)| self.0.entry(key).or_default().extend(subjects));
    }

    /// The errors are last.
    pub(super) fn finish(self) -> Vec<MirrorFinding> {
        self.0
            .into_iter()
            .map(|((severity, text), subjects)| MirrorFinding { severity, text, subjects })
            .collect()
    }

    /// The subject is empty for the whole source.
    fn add(&mut self, severity: MirrorSeverity, subject: &str, text: &dyn Display) {
        let subjects = self.0.entry((severity, text.to_string())).or_default();
        if !subject.is_empty() {
            subjects.push(subject.to_owned());
        }
    }
}
