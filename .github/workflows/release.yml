# This workflow has never run on GitHub; only actionlint has checked it. Remove this line after its first green run.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install Rust and micromamba
        run: |
          rustup toolchain install
          "$CONDA/bin/conda" create --yes --override-channels --channel conda-forge --prefix "$RUNNER_TEMP/mamba" micromamba
          sudo ln -s "$RUNNER_TEMP/mamba/bin/micromamba" /usr/local/bin/
      - name: Compare the tag with the version, and take the notes from the changelog
        run: |
          package=$(cargo pkgid --package mqbridge)
          version=${package##*[#@]}
          test "v$version" = "$GITHUB_REF_NAME"
          awk -v version="$version" '/^## / { inside = $2 == version; next } inside' CHANGELOG.md >"$RUNNER_TEMP/notes.md"
          test -s "$RUNNER_TEMP/notes.md"
      # As root the tests install what they need. SUDO_UID lets git use the checkout of another user.
      - name: Build and test the release files
        run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" cargo xtask release --ci
      - name: Collect the files
        run: |
          mkdir "$RUNNER_TEMP/release"
          cp -r target/release-files "$RUNNER_TEMP/notes.md" "$RUNNER_TEMP/release"
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: ${{ runner.temp }}/release

  # Only this job may write, and it runs no code of the project or its dependencies.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --title "mqbridge ${GITHUB_REF_NAME#v}" --notes-file notes.md release-files/*
