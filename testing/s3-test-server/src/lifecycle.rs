//! A lifecycle rule, as the API shows it. It deletes nothing.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::{
    AbortIncompleteMultipartUpload, ExpirationStatus, GetBucketLifecycleConfigurationOutput,
    LifecycleExpiration, LifecycleRule, LifecycleRuleFilter, NoncurrentVersionExpiration, Transition,
    TransitionStorageClass,
};
use s3s::{S3Result, s3_error};

/// The date on which all objects expire.
pub(crate) const EXPIRY_DATE: &str = "Sun, 01 Jan 2040 00:00:00 GMT";
const DAYS: Option<i32> = Some(30);

/// The lifecycle configuration of the bucket, which has one rule.
#[derive(Debug, Clone, Copy)]
pub struct Lifecycle {
    pub rule_id: &'static str,
    /// The rule selects the keys with this prefix.
    pub prefix: &'static str,
    pub action: RuleAction,
    /// Whether clients have the permission `s3:GetLifecycleConfiguration`.
    pub is_readable: bool,
}

/// What a rule does with the objects that it selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuleAction {
    /// Deletes current objects.
    Expire,
    /// Moves current objects to Glacier Flexible Retrieval.
    Archive,
    /// Deletes noncurrent versions, their delete markers and incomplete uploads.
    RemoveLeftovers,
}

impl Lifecycle {
    /// The header `x-amz-expiration` of an object. Amazon S3 sends it only for the expiration of current objects.
    pub(crate) fn expiration(&self, key: &str, includes_noncurrent: bool) -> Option<String> {
        let expires = match self.action {
            RuleAction::Expire => true,
            RuleAction::Archive => false,
            RuleAction::RemoveLeftovers => includes_noncurrent,
        };
        let id = utf8_percent_encode(self.rule_id, NON_ALPHANUMERIC);
        (expires && key.starts_with(self.prefix))
            .then(|| format!("expiry-date=\"{EXPIRY_DATE}\", rule-id=\"{id}\""))
    }

    pub(crate) fn configuration(&self) -> S3Result<GetBucketLifecycleConfigurationOutput> {
        if !self.is_readable {
            return Err(s3_error!(AccessDenied));
        }

        let mut rule = LifecycleRule {
            id: Some(self.rule_id.to_owned()),
            status: ExpirationStatus::from_static(ExpirationStatus::ENABLED),
            filter: Some(LifecycleRuleFilter {
                prefix: Some(self.prefix.to_owned()),
                ..LifecycleRuleFilter::default()
            }),
            prefix: None,
            expiration: None,
            transitions: None,
            noncurrent_version_expiration: None,
            noncurrent_version_transitions: None,
            abort_incomplete_multipart_upload: None,
        };
        match self.action {
            RuleAction::Expire => {
                rule.expiration = Some(LifecycleExpiration { days: DAYS, ..LifecycleExpiration::default() })
            }
            RuleAction::Archive => {
                let storage_class =
                    Some(TransitionStorageClass::from_static(TransitionStorageClass::GLACIER));
                rule.transitions = Some(vec![Transition { days: DAYS, storage_class, date: None }]);
            }
            RuleAction::RemoveLeftovers => {
                rule.expiration = Some(LifecycleExpiration {
                    expired_object_delete_marker: Some(true),
                    ..LifecycleExpiration::default()
                });
                rule.noncurrent_version_expiration = Some(NoncurrentVersionExpiration {
                    noncurrent_days: DAYS,
                    newer_noncurrent_versions: None,
                });
                rule.abort_incomplete_multipart_upload =
                    Some(AbortIncompleteMultipartUpload { days_after_initiation: DAYS });
            }
        }
        Ok(GetBucketLifecycleConfigurationOutput {
            rules: Some(vec![rule]),
            ..GetBucketLifecycleConfigurationOutput::default()
        })
    }
}
