# A machine for .ci/run: Debian 12, with micromamba and the other programs that the checks need.
# Linted, but not yet built with a container engine.
FROM docker/compose-bin:v2.36.2 AS compose
FROM hashicorp/terraform:1.11.4 AS terraform
FROM koalaman/shellcheck:v0.11.0 AS shellcheck
FROM mambaorg/micromamba:2.3.2 AS micromamba
FROM node:26-bookworm-slim AS node
FROM python:3.13-slim-bookworm AS python
FROM rhysd/actionlint:1.7.12 AS actionlint

FROM rust:1.100-bookworm
COPY --from=actionlint /usr/local/bin/actionlint /usr/local/bin/
COPY --from=compose /docker-compose /usr/local/bin/
COPY --from=micromamba /bin/micromamba /usr/local/bin/
COPY --from=node /usr/local /usr/local
COPY --from=shellcheck /bin/shellcheck /usr/local/bin/
COPY --from=terraform /bin/terraform /usr/local/bin/
# Only for LocalStack: older Kafka clients have no packages for this version, so `python3` remains that of Debian.
COPY --from=python /usr/local/bin/python3.13 /usr/local/bin/
COPY --from=python /usr/local/lib /usr/local/lib
# hadolint ignore=DL3008
RUN ldconfig \
    && apt-get update \
    && apt-get install -y --no-install-recommends python3-pip python3-venv \
    && rm -rf /var/lib/apt/lists/* \
    && cargo install --locked cargo-deny@0.19.0 \
    && git config --system safe.directory '*'
WORKDIR /carnax
