//! Which requests need credentials.

use clap::ValueEnum;

/// Which requests require an access token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum AccessRule {
    /// All requests require a token.
    Tokens,
    /// All requests require a token once the cluster has one; allowed only on loopback addresses.
    Open,
    /// Every client has full access until the cluster has a token; in Lambda, callers that AWS IAM has authenticated keep it.
    OpenToTheNetwork,
    /// Only in Lambda: all requests require a token, or a caller that AWS IAM has authenticated.
    Iam,
}

/// Whether requests need an access token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenRequirement {
    Always,
    /// If the cluster has at least one token.
    IfAnyExist,
    /// For a frontend that gets requests only from its own process.
    Never,
}
