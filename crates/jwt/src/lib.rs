//! Signed JSON Web Tokens: their syntax, their signatures, and the rules for their claims.
//!
//! ```text
//! text ──▶ Jwt::parse ──▶ Rules::check_validity ──▶ Jwk::has_signed ──▶ Rules::subject
//! ```
//!
//! Invariants: no input causes a panic, and no [`Refusal`] contains the token. The crate is pure: the caller fetches the
//! keys and passes the time.
//!
//! Design: `docs/dev/design/identity.md`.

mod key;
mod public_issuers;
mod refusal;
mod required;
mod rules;
mod token;

pub use key::Jwk;
pub use refusal::Refusal;
pub use required::RequiredClaims;
pub use rules::{Naming, Rules, Subject};
pub use token::Jwt;
