//! The named causes of failures, with their remedies.
//!
//! Design: `docs/dev/design/object-stores.md`.

use std::fmt;

/// Why a store fails, if its answer shows that. Each cause lasts until an operator acts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureCause {
    /// A quota is used up, or a disk is full.
    Full,
    /// The store does not accept the keys at all, as opposed to denying them one operation.
    InvalidKeys,
    UnknownCa,
    /// The store ignores the condition of a write, or refuses one that holds.
    BrokenConditions,
    /// The bucket is part of a host name that does not exist.
    MissingPathStyle,
}

impl FailureCause {
    pub const ALL: [Self; 5] =
        [Self::Full, Self::InvalidKeys, Self::UnknownCa, Self::BrokenConditions, Self::MissingPathStyle];

    /// The cause that a message names. Servers of all versions report failures to each other as text.
    pub fn find_in(message: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| message.contains(cause.headline()))
    }

    /// A stable name for programs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::InvalidKeys => "invalid_keys",
            Self::UnknownCa => "unknown_ca",
            Self::BrokenConditions => "broken_conditions",
            Self::MissingPathStyle => "missing_path_style",
        }
    }

    /// What an operator should do.
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Full => {
                "raise its quota or add disk space, or purge or trim topics (docs/operate/object-stores.md#a-full-store)"
            }
            Self::InvalidKeys => {
                "replace the keys; servers read files again by themselves, and variables only at their start"
            }
            Self::UnknownCa => "set AWS_CA_BUNDLE to a PEM file with that CA",
            Self::BrokenConditions => {
                "on Ceph 16, suspend the versioning of the bucket; otherwise use another store \
                 (docs/operate/object-stores.md#broken-conditions)"
            }
            Self::MissingPathStyle => "set CARNAX_S3_PATH_STYLE=true, or correct the endpoint",
        }
    }

    /// Removes the remedy from a message, for a caller that shows it separately.
    pub fn without_remedy(self, message: &str) -> String {
        message.replace(&format!("; {}", self.remedy()), "")
    }

    /// The cause of an error response of any service.
    pub(crate) fn from_response(status: u16, code: &str) -> Option<Self> {
        match (status, code) {
            // Ceph refuses with status 403, like a denial.
            (507, _) | (_, "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded") => Some(Self::Full),
            (
                400..=403,
                "ExpiredToken"
                | "InvalidAccessKeyId"
                | "InvalidAuthenticationInfo"
                | "InvalidToken"
                | "SignatureDoesNotMatch"
                | "TokenRefreshRequired",
            ) => Some(Self::InvalidKeys),
            _ => None,
        }
    }

    /// The cause of a failed connection. The TLS library's error is hidden in an I/O error, so only its text is available.
    pub(crate) fn from_connect_error(message: &str) -> Option<Self> {
        message.contains("UnknownIssuer").then_some(Self::UnknownCa)
    }

    /// These texts must not change: see [`find_in`](Self::find_in).
    const fn headline(self) -> &'static str {
        match self {
            Self::Full => "object store is full",
            Self::InvalidKeys => "object store keys are expired or unknown",
            Self::UnknownCa => "object store certificate has an unknown CA",
            Self::BrokenConditions => "object store does not honor conditional writes",
            Self::MissingPathStyle => "object store has no host name for the bucket",
        }
    }
}

impl fmt::Display for FailureCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.headline())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorMessage;
    use crate::remote::attempt::{Cause, FailedAttempt};
    use crate::verb::Verb;

    #[test]
    fn each_cause_is_found_in_its_message_also_if_the_outcome_is_unknown() {
        for cause in FailureCause::ALL {
            for maybe_applied in [false, true] {
                let failed =
                    FailedAttempt::new(Cause::Diagnosed(cause), false, ErrorMessage::shared("answer"));
                let message = failed.into_error(Verb::PutIfAbsent, "key", maybe_applied).to_string();

                assert_eq!(FailureCause::find_in(&message), Some(cause), "{message}");
                assert_eq!(message.contains("outcome"), maybe_applied, "{message}");
                assert!(message.ends_with(cause.remedy()), "{message}");
                assert!(cause.without_remedy(&message).ends_with("put key: answer"), "{message}");
            }
        }
    }

    #[test]
    fn the_answers_of_real_servers_have_their_causes() {
        for (status, code, expected) in [
            (403, "QuotaExceeded", Some(FailureCause::Full)),
            (507, "XMinioStorageFull", Some(FailureCause::Full)),
            (403, "InvalidAccessKeyId", Some(FailureCause::InvalidKeys)),
            (400, "ExpiredToken", Some(FailureCause::InvalidKeys)),
            (403, "AccessDenied", None),
            (403, "RequestTimeTooSkewed", None),
        ] {
            assert_eq!(FailureCause::from_response(status, code), expected, "{code}");
        }
    }
}
