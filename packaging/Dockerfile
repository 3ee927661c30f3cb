# Build from the root of the repository: docker build --file packaging/Dockerfile --tag mqbridge .
# packaging/release.sh replaces the stage "build" with a static binary, and sets BASE=scratch.
ARG BASE=debian:bookworm-slim

FROM rust:1.100.1-bookworm AS build
WORKDIR /source
# Use the image's toolchain: the version in rust-toolchain.toml, without rustfmt and clippy.
ENV RUSTUP_TOOLCHAIN=1.100.1
# The commit that "mqbridge version" prints. It is passed in because .git is not copied.
ARG MQBRIDGE_COMMIT
COPY . .
RUN cargo build --release --locked --package mqbridge --bin mqbridge \
    && strip target/release/mqbridge \
    && cargo run --quiet --locked --package xtask -- third-party target/THIRD-PARTY \
    && sh packaging/image-root.sh target/release/mqbridge target/THIRD-PARTY /etc/ssl/certs/ca-certificates.crt /

# hadolint ignore=DL3006
FROM ${BASE}
COPY --from=build /image /
# New volumes inherit the owner and mode of their directory.
COPY --from=build --chown=10001:10001 /owned/lib /var/lib
COPY --from=build --chown=10001:10001 /owned/run /run
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
USER 10001:10001
VOLUME /var/lib/mqbridge
# MSMQ sessions, MSMQ pings, and health checks and metrics if [http] is enabled.
EXPOSE 1801/tcp 3527/udp 9180/tcp
# SIGTERM starts a graceful shutdown. Allow more time than shutdown_timeout (docker stop --time 60).
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=30s --timeout=10s --start-period=1m CMD ["mqbridge", "status"]
ENTRYPOINT ["mqbridge"]
# Without its volume the bridge would start with a new identity, so require the state. "init --if-new" creates it.
CMD ["run", "--require-state"]
