//! Keeps the names of different providers apart.

use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;

use crate::access::caller::Principal;
use crate::access::unauthenticated;

/// The names of one provider. A name belongs to the provider with the longest prefix of it.
pub(super) struct Names {
    prefix: String,
    longer_prefixes: Vec<String>,
}

impl Names {
    pub(super) fn new(prefix: &str, all: &[&str]) -> Self {
        let longer = all.iter().filter(|other| other.len() > prefix.len());
        Self { prefix: prefix.to_owned(), longer_prefixes: longer.map(ToString::to_string).collect() }
    }

    pub(super) fn principal(
        &self,
        user: &str,
        groups: &[&str],
        provider: &str,
        expires: Timestamp,
    ) -> Result<Principal, Problem> {
        let groups: Vec<_> = groups.iter().map(|group| self.prefixed(group)).collect::<Result<_, _>>()?;
        Principal::new(&self.prefixed(user)?, groups, provider, Some(expires))
    }

    fn prefixed(&self, name: &str) -> Result<String, Problem> {
        if name.is_empty() {
            return Err(unauthenticated("empty name of the user or a group"));
        }
        let name = format!("{}{name}", self.prefix);
        if self.longer_prefixes.iter().any(|other| name.starts_with(other)) {
            return Err(unauthenticated(&format!("name has the prefix of another provider: {name:.200}")));
        }
        Ok(name)
    }
}
