//! A deployment of `infra/carnax-deploy` on LocalStack, for tests.
//!
//! ```text
//! tests ──▶ SDK, command line, HTTP ──▶ function URL ──▶ carnax-lambda ──▶ carnax-metadata-node ×3
//! ```
//!
//! | file | contents |
//! |---|---|
//! | `stack` | the deployment |
//! | `localstack` | requests to its LocalStack |
//! | `templates` | the Terraform templates for AWS, applied to the same LocalStack |
//!
//! The folder `python` has the files with which `carnax-deploy` runs LocalStack without Docker.
//!
//! Invariant: a deployment is removed when the process that created it ends, even if that process is killed.

pub mod localstack;
pub mod stack;
pub mod templates;
