# Common tasks: `just NAME`. Each command also works without `just`.

# Run a local cluster of three replicas
cluster:
    cargo run

# Run all tests; those that need a missing tool, such as Docker, are skipped
test:
    cargo test

# Check formatting, lints and documentation
lint:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets -- -D warnings
    scripts/lint-js
    RUSTDOCFLAGS="-D warnings" cargo doc --no-deps

# Build the container image
image:
    docker build -t causet .

# Install the packaged crates, the git repository and the wheel, and run the README's example
package-check:
    scripts/package-check

# Measure beside Redis and etcd, and rewrite the performance page
benchmark:
    scripts/benchmark

# Run every check that a change must pass before it is merged
ci:
    bash .ci/run
