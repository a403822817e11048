//! The settings of a client in environment variables.

use std::env::{self, VarError};

use crate::client::{Client, ClientBuilder};
use crate::error::EnvironmentError;

const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:8080";

impl Client {
    /// Creates a client with the [settings in the environment](ClientBuilder::from_env).
    ///
    /// # Errors
    /// A variable is invalid, or names a file that cannot be read.
    pub fn from_env() -> Result<Self, EnvironmentError> {
        ClientBuilder::from_env()?.build().map_err(|error| EnvironmentError::new("environment", error))
    }
}

impl ClientBuilder {
    /// Returns a builder with the settings in these variables. Empty ones count as absent.
    ///
    /// | variable | setting |
    /// |---|---|
    /// | `CARNAX_ENDPOINT` | [`endpoints`](Self::endpoints), separated by commas (default: `http://127.0.0.1:8080`) |
    /// | `CARNAX_TOKEN`, or else `CARNAX_TOKEN_FILE` | [`token`](Self::token), [`token_file`](Self::token_file) |
    /// | `CARNAX_CA_FILE` | a file with [`ca_certificates`](Self::ca_certificates) |
    /// | `CARNAX_SIGN` | [`sign`](Self::sign): `aws` or `off` |
    ///
    /// # Errors
    /// A variable is invalid, or names a file that cannot be read.
    pub fn from_env() -> Result<Self, EnvironmentError> {
        let endpoints = variable("CARNAX_ENDPOINT")?.unwrap_or_else(|| DEFAULT_ENDPOINT.to_owned());
        let sign = variable("CARNAX_SIGN")?.unwrap_or_default().parse()?;
        let mut builder = Self::default().endpoints(endpoints.split(',')).sign(sign);
        if let Some(token) = variable("CARNAX_TOKEN")? {
            builder = builder.token(token);
        } else if let Some(path) = variable("CARNAX_TOKEN_FILE")? {
            builder = builder
                .token_file(path)
                .map_err(|error| EnvironmentError::new("CARNAX_TOKEN_FILE", error))?;
        }
        if let Some(path) = variable("CARNAX_CA_FILE")? {
            let pem = std::fs::read(path).map_err(|error| EnvironmentError::new("CARNAX_CA_FILE", error))?;
            builder = builder.ca_certificates(pem);
        }
        Ok(builder)
    }
}

fn variable(name: &'static str) -> Result<Option<String>, EnvironmentError> {
    match env::var(name) {
        Ok(value) => Ok(Some(value).filter(|value| !value.trim().is_empty())),
        Err(VarError::NotPresent) => Ok(None),
        // The error would show the value, which can be a token.
        Err(VarError::NotUnicode(_)) => Err(EnvironmentError::new(name, "not Unicode")),
    }
}
