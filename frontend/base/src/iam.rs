//! Callers that AWS IAM has authenticated, and their names as principals.
//!
//! | ARN | principal |
//! |---|---|
//! | `arn:aws:sts::A:assumed-role/NAME/SESSION`, `arn:aws:iam::A:role/PATH/NAME` | `User:arn:aws:iam::A:role/NAME` |
//! | `arn:aws:iam::A:user/PATH/NAME`, `arn:aws:iam::A:root`, `arn:aws:sts::A:federated-user/NAME` | `User:` and the ARN |
//!
//! The ARN of a session omits the path of its role. The name of a role is unique in its account without the path.
//!
//! Design: `docs/dev/design/identity.md`.

use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::Arc;

use carnax_rpc::acl::{self, USER_PREFIX};

/// The source of the identity in audit records and `whoami`.
pub const PROVIDER: &str = "iam";
const ADMINS_MAX: usize = 100;

/// The caller in the request context of a Lambda event.
///
/// The frontend trusts this request extension. It must never be created from a header or another part of the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IamCaller {
    principal: Arc<str>,
    session: Option<Arc<str>>,
}

/// The IAM callers that may do everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IamAdmins(BTreeSet<String>);

/// What a caller that AWS has authenticated may do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IamPolicy {
    /// The same as a caller without credentials.
    Ignored,
    /// Everything. It has no principal, so no ACL, lock-out or quota applies.
    Unrestricted,
    /// What its ACLs allow, or everything if it is one of these administrators.
    Principal(IamAdmins),
}

/// A text that is not a list of ARNs of IAM callers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidArn {
    #[error(
        "invalid ARN {0:?}: expected that of one IAM role or user, such as arn:aws:iam::123456789012:role/NAME, with at \
         most 251 bytes"
    )]
    Format(String),
    #[error("too many ARNs: limit {ADMINS_MAX}")]
    TooMany,
}

impl IamCaller {
    /// `User:` and the ARN of the role or user.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// The name of the role session, which the caller may have chosen.
    pub fn session(&self) -> Option<&str> {
        self.session.as_deref()
    }

    fn parse(arn: &str) -> Option<Self> {
        let (partition, service, rest) = split(arn)?;
        let (account, resource) = rest.split_once(':')?;
        let parts: Vec<&str> = resource.split('/').collect();
        let is_name = |name: &str| {
            !name.is_empty()
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte))
        };
        if account.len() != 12 || !account.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let role = |name| format!("{USER_PREFIX}arn:{partition}:iam::{account}:role/{name}");
        let itself = || format!("{USER_PREFIX}{arn}");
        let (principal, session) = match (service, &parts[..]) {
            ("sts", &["assumed-role", name, session]) if is_name(name) && !session.is_empty() => {
                (role(name), Some(session.into()))
            }
            ("iam", &["role", .., name]) if is_name(name) => (role(name), None),
            ("iam", &["user", .., name]) | ("sts", &["federated-user", name]) if is_name(name) => {
                (itself(), None)
            }
            ("iam", ["root"]) => (itself(), None),
            _ => return None,
        };
        acl::check_principal(&principal).ok()?;
        Some(Self { principal: principal.into(), session })
    }
}

impl FromStr for IamCaller {
    type Err = InvalidArn;

    fn from_str(arn: &str) -> Result<Self, InvalidArn> {
        Self::parse(arn).ok_or_else(|| InvalidArn::Format(format!("{arn:.300}")))
    }
}

impl IamAdmins {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a principal is on the list, with any path.
    pub fn contains(&self, principal: &str) -> bool {
        self.0.contains(&without_path(principal))
    }
}

impl FromStr for IamAdmins {
    type Err = InvalidArn;

    /// Names can contain commas, so only a comma before `arn:` or at the end separates. The list may be empty.
    fn from_str(list: &str) -> Result<Self, InvalidArn> {
        let mut arns: Vec<String> = Vec::new();
        for part in list.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            match arns.last_mut().filter(|_| !part.starts_with("arn:")) {
                Some(arn) => *arn = format!("{arn},{part}"),
                None => arns.push(part.to_owned()),
            }
        }
        if arns.len() > ADMINS_MAX {
            return Err(InvalidArn::TooMany);
        }
        let admin = |arn: &String| Ok(without_path(arn.parse::<IamCaller>()?.principal()));
        arns.iter().map(admin).collect::<Result<_, _>>().map(Self)
    }
}

/// Whether a principal has a name that only IAM callers can have.
pub fn is_reserved(principal: &str) -> bool {
    principal.strip_prefix(USER_PREFIX).and_then(split).is_some()
}

/// Checks that a caller can have this principal, if it is reserved. Otherwise, a deny for it would have no effect.
///
/// # Errors
/// The reason, with the right name if there is one.
pub fn check_principal(principal: &str) -> Result<(), String> {
    let Some(arn) = principal.strip_prefix(USER_PREFIX).filter(|_| is_reserved(principal)) else {
        return Ok(());
    };
    match arn.parse::<IamCaller>() {
        Ok(caller) if caller.principal() == principal => Ok(()),
        Ok(caller) => {
            Err(format!("invalid principal {principal:.300}: a role is named {}", caller.principal()))
        }
        Err(error) => Err(error.to_string()),
    }
}

/// The partition, the service and the rest of an ARN of IAM or STS.
fn split(arn: &str) -> Option<(&str, &str, &str)> {
    let (start, rest) = arn.strip_prefix("arn:")?.split_once("::")?;
    let (partition, service) = start.split_once(':')?;
    (partition.starts_with("aws") && matches!(service, "iam" | "sts")).then_some((partition, service, rest))
}

fn without_path(principal: &str) -> String {
    match (principal.split_once('/'), principal.rsplit_once('/')) {
        (Some((start, _)), Some((_, name))) => format!("{start}/{name}"),
        _ => principal.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROLE: &str = "User:arn:aws:iam::123456789012:role/app";

    #[test]
    fn all_arns_of_a_role_are_one_principal_and_other_callers_keep_their_arn() {
        let session: IamCaller = "arn:aws:sts::123456789012:assumed-role/app/i-1".parse().unwrap();
        assert_eq!((session.principal(), session.session()), (ROLE, Some("i-1")));
        assert_eq!("arn:aws:iam::123456789012:role/a/b/app".parse::<IamCaller>().unwrap().principal(), ROLE);
        for arn in [
            "arn:aws:iam::123456789012:user/team/ann",
            "arn:aws-cn:iam::123456789012:root",
            "arn:aws-us-gov:sts::123456789012:federated-user/app",
        ] {
            let principal = format!("User:{arn}");
            assert_eq!(arn.parse::<IamCaller>().unwrap().principal(), principal);
            assert!(is_reserved(&principal) && check_principal(&principal).is_ok(), "{arn}");
        }
        let long = format!("arn:aws:iam::123456789012:user/{}/ann", "p".repeat(250));
        for invalid in [
            "",
            "app",
            "arn:aws:iam::123456789012:role/*",
            "arn:aws:iam::*:role/app",
            "arn:aws:iam::123456789012:role",
            "arn:aws:iam::123456789012:group/app",
            "arn:aws:sts::123456789012:assumed-role/app",
            "arn:aws:s3:::bucket",
            &long,
        ] {
            assert!(invalid.parse::<IamCaller>().is_err(), "{invalid}");
        }
        assert!(!is_reserved("User:arnold") && check_principal("User:arn:other").is_ok());
        assert!(check_principal("User:arn:aws:iam::123456789012:role/a/app").unwrap_err().ends_with(ROLE));
    }

    #[test]
    fn administrators_match_by_account_kind_and_name() {
        let list = "arn:aws:sts::123456789012:assumed-role/app/s, arn:aws:iam::123456789012:user/doe,jo,";
        let admins: IamAdmins = list.parse().unwrap();
        assert!(admins.contains(ROLE) && admins.contains("User:arn:aws:iam::123456789012:user/team/doe,jo"));
        for other in [
            "User:arn:aws:iam::210987654321:role/app",
            "User:arn:aws:iam::123456789012:user/app",
            "User:arn:aws:iam::123456789012:user/doe",
            "User:arn:aws:sts::123456789012:federated-user/app",
        ] {
            assert!(!admins.contains(other), "{other}");
        }
        assert!("".parse::<IamAdmins>().unwrap().is_empty());
        assert!("ann".parse::<IamAdmins>().is_err());
        let many = "arn:aws:iam::123456789012:root,".repeat(ADMINS_MAX + 1);
        assert_eq!(many.parse::<IamAdmins>(), Err(InvalidArn::TooMany));
    }
}
