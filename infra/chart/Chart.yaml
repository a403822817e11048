apiVersion: v2
name: carnax
description: A distributed commit log with its records in object storage, for Kafka and HTTP clients
home: https://github.com/carnax/carnax
kubeVersion: ">=1.29.0-0"
# Both are the version in Cargo.toml.
version: 0.8.0-dev
appVersion: 0.8.0-dev
