# Build from the root of the repository: docker build --file packaging/Dockerfile --tag mqbridge .
FROM rust:1.95.0-bookworm AS build
WORKDIR /source
# Use the image's toolchain: the version in rust-toolchain.toml, without rustfmt and clippy.
ENV RUSTUP_TOOLCHAIN=1.95.0
# The commit that "mqbridge version" prints. It is passed in because .git is not copied.
ARG MQBRIDGE_COMMIT
COPY . .
RUN cargo build --release --locked --package mqbridge --bin mqbridge \
    && install -D --strip --mode 0755 target/release/mqbridge /image/usr/bin/mqbridge \
    && install --directory --mode 0755 /image/etc/mqbridge/routes \
    && install -D --mode 0644 --target-directory /image/usr/share/doc/mqbridge LICENSE-MIT LICENSE-APACHE \
    # The licences of the linked libraries, as in the Debian package and the archive.
    && cargo run --quiet --locked --package xtask -- third-party /image/usr/share/doc/mqbridge/THIRD-PARTY "$(rustc --print host-tuple)"

FROM debian:bookworm-slim
COPY --from=build /image /
# CA certificates for amqps:// and ldaps://.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
# A user id that is unlikely to exist on the host. New volumes inherit the directory's owner and mode.
RUN groupadd --gid 10001 mqbridge \
    && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /var/lib/mqbridge --shell /usr/sbin/nologin mqbridge \
    && install --directory --owner 10001 --group 10001 --mode 0700 /var/lib/mqbridge /run/mqbridge
USER 10001:10001
VOLUME /var/lib/mqbridge
# MSMQ sessions, MSMQ pings, and health checks and metrics if [http] is enabled.
EXPOSE 1801/tcp 3527/udp 9180/tcp
# SIGTERM starts a graceful shutdown. Allow more time than shutdown_timeout (docker stop --time 60).
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=30s --timeout=10s --start-period=1m CMD ["mqbridge", "status"]
ENTRYPOINT ["mqbridge"]
# Without its volume the bridge would start with a new identity, so require the state. Run "init" once to create it.
CMD ["run", "--require-state"]
