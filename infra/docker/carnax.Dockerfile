# The command line tool. Linted, but not yet built with a container engine.
#
#   docker build -f infra/docker/carnax.Dockerfile -t carnax .
FROM rust:1.95-bookworm AS build
WORKDIR /build
COPY . .
RUN cargo build --locked --profile production -p carnax-cli

FROM debian:bookworm-slim
# The CA certificates must be current at build time, so their version is not pinned.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 890 --create-home --home-dir /var/lib/carnax carnax
COPY --from=build /build/target/production/carnax /usr/local/bin/carnax
USER 890
ENTRYPOINT ["/usr/local/bin/carnax"]
