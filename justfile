# Common tasks: `just NAME`. Each command also works without `just`.

# Run a local cluster of three replicas
cluster:
    cargo run

# Run the tests that need only Rust and a C compiler
test:
    cargo test

# Run the second tier: long batches of seeds, and large cases
long-test:
    cargo test-long

# Run the tests that need Docker, namespaces, a browser, Kubernetes or a web framework
system-test:
    cargo test --test system

# Check formatting, lints and documentation
lint:
    cargo fmt --all --check
    cargo clippy --all-targets -- -D warnings
    cargo clippy --test system -- -D warnings
    scripts/lint/js
    scripts/manual --install
    scripts/lint/py
    RUSTDOCFLAGS="-D warnings" cargo doc --no-deps -p causet -p causet-client

# Build the container image
image:
    docker build -t causet .

# Install the packaged crates, the git repository and the wheel, and run the README's example
package-check:
    scripts/package-check

# Build the manual as a site in target/manual, and check its links
manual:
    scripts/manual

# Build the files of a release in target/release-files, without publishing them
release:
    scripts/release

# Measure beside Redis and etcd, and rewrite the performance page
benchmark:
    scripts/benchmark

# Run every check that a change must pass before it is merged
ci:
    bash .ci/run
