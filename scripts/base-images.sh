#!/usr/bin/env bash
# Creates the Dockerfile's two base images on a machine that cannot pull from a registry:
#   debian:bookworm-slim     built with debootstrap
#   rust:1.N-slim-bookworm   the same, plus gcc and this machine's Rust toolchain
# Existing images are kept, unless their Rust differs from this machine's. Needs root, Docker and a
# Debian mirror. The first run takes about 90 s.
set -euo pipefail

have() { docker image inspect "$1" >/dev/null 2>&1; }
# Runs a command, and shows the end of its output only if it fails.
quietly() { "$@" >"$work/log" 2>&1 || { tail -n 5 "$work/log" >&2; exit 1; }; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if ! have debian:bookworm-slim; then
  if ! command -v debootstrap >/dev/null; then
    quietly apt-get update
    quietly apt-get install -y debootstrap
  fi
  quietly debootstrap --variant=minbase bookworm "$work/rootfs"
  tar -C "$work/rootfs" -c . | docker import - debian:bookworm-slim >/dev/null
fi

rust_image=$(grep -o -m 1 'rust:[^ ]*' "$(dirname "$0")/../Dockerfile")
if ! have "$rust_image" || [[ $(docker run --rm "$rust_image" rustc -V) != "$(rustc -V)" ]]; then
  mkdir -p "$work/rust/toolchain"
  # Leave out `share`: its 50,000 documentation files are half of the toolchain.
  cp -a "$(rustc --print sysroot)"/{bin,lib} "$work/rust/toolchain"
  # Use the host's certificates, so that builds also work behind a private certificate authority.
  cp /etc/ssl/certs/ca-certificates.crt "$work/rust/"
  cat >"$work/rust/Dockerfile" <<'EOF'
FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev ca-certificates pkg-config make && rm -rf /var/lib/apt/lists/*
COPY toolchain /usr/local/rust
COPY ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
ENV PATH=/usr/local/rust/bin:$PATH
EOF
  DOCKER_BUILDKIT=0 quietly docker build -t "$rust_image" "$work/rust"
fi
