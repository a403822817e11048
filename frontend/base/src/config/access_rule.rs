//! Which requests need credentials.

use clap::ValueEnum;

/// Which requests require an access token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum AccessRule {
    /// All requests require a token.
    Tokens,
    /// No request requires a token; allowed only on loopback addresses.
    Open,
    /// No request requires a token: every client that can reach the frontend has full access.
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
    Never,
}
