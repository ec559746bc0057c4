# shellcheck shell=bash
# Builds the packages, so that scripts/package-check installs the same ones that scripts/release
# offers. Each function takes the repository's path, works in the current directory, and leaves its
# packages in dist/.

build_crates() {
  cargo package --manifest-path "$1/Cargo.toml" --package causet --package causet-client \
    --locked --allow-dirty --no-verify --quiet --target-dir "$PWD/crates"
  mkdir -p dist
  cp crates/package/*.crate dist
}

# Builds the source distribution, and from that the wheel.
build_python_packages() {
  # The build writes into the source directory, so it gets a copy.
  cp -R "$1/clients/python" python-source
  python3 -m venv builder
  builder/bin/pip install --quiet --disable-pip-version-check build
  builder/bin/python -m build --outdir dist python-source >build.log 2>&1 || { cat build.log && exit 1; }
}

build_npm_package() {
  mkdir -p dist
  npm pack --loglevel error --pack-destination dist "$1/clients/js" >/dev/null
}
