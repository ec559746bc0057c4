FROM rust:1.100-slim-bookworm AS build
WORKDIR /build
# Set these to "off" and "1" for a slower node that builds minutes sooner.
ARG CARGO_PROFILE_RELEASE_LTO
ARG CARGO_PROFILE_RELEASE_OPT_LEVEL
# .cargo/config.toml has the reason.
ENV AWS_LC_SYS_NO_JITTER_ENTROPY=1
# Build the dependencies against empty crates, so that this layer is rebuilt only when Cargo.toml or
# Cargo.lock changes.
COPY Cargo.toml Cargo.lock ./
COPY clients/rust/Cargo.toml clients/rust/
# Cargo reads the manifests of all members of the workspace, also of those that it does not build.
COPY tests/fuzz/.package/Cargo.toml tests/fuzz/.package/
COPY tests/simulator/Cargo.toml tests/simulator/
RUN mkdir src clients/rust/src \
 && echo 'fn main() {}' > src/main.rs \
 && touch src/lib.rs clients/rust/src/lib.rs \
 && cargo build --release --locked --bin causet \
 && rm -r src clients/rust/src
# Copied files keep their modification times, which are older than the build of the empty crates.
# Without `touch`, cargo would consider that build up to date.
# .dockerignore selects the files.
COPY . .
RUN touch src/main.rs src/lib.rs clients/rust/src/lib.rs \
 && cargo build --release --locked --bin causet

FROM debian:bookworm-slim
# Existing volumes belong to 999:999, so these IDs must never change. A new volume that is mounted at
# /data or /credentials inherits the owner of that directory. Commands such as `causet put` keep their
# session file in the home directory.
RUN groupadd --system --gid 999 causet \
 && useradd --system --uid 999 --gid 999 --no-create-home --shell /usr/sbin/nologin causet \
 && install --directory --owner causet --group causet /data /credentials /home/causet
# The commands verify a node by these authorities unless they are given a CA file.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /build/target/release/causet /usr/local/bin/causet
COPY LICENSE-MIT LICENSE-APACHE /usr/share/doc/causet/
# Kubernetes can verify `runAsNonRoot` only for a numeric user.
USER 999:999
# Flags without a command start one replica, which runs alone unless SOCKET_ADDRESS or VIEW is set.
ENV CAUSET_ALONE_AT=127.0.0.1:8090
# With CAUSET_REDIS_PORT=6379, publish that port too. It needs CAUSET_DATA_DIR, and either tokens or
# CAUSET_LISTEN=all.
EXPOSE 8090/tcp
HEALTHCHECK --interval=5s --timeout=3s --start-period=2s --retries=3 CMD ["/usr/local/bin/causet", "health"]
ENTRYPOINT ["/usr/local/bin/causet"]
# Without settings, the container runs a single replica that serves on the published port.
CMD ["replica"]
