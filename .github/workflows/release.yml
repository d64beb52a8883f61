# Publishes a release for a tag. Started by hand, it is a rehearsal and publishes nothing.
# This workflow has never run on GitHub. The section Releases of CONTRIBUTING.md says what is tested.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions: {}

concurrency: release-${{ github.ref }}

env:
  PINTLE_REGISTRY: ghcr.io

jobs:
  # This job runs the build scripts of all dependencies, so it can neither sign nor publish.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.100.1-bookworm
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27.5"
          cache: false
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup target add x86_64-unknown-linux-musl aarch64-unknown-linux-gnu aarch64-unknown-linux-musl
          apt-get -qq update
          micromamba create -y -q -p /opt/python -c conda-forge python=3.15
          export PATH=/opt/python/bin:$PATH
          .ci/install zig nfpm busybox-amd64 busybox-arm64 conda-tools ansible
      - run: cargo xtask dist release
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: target/dist
          overwrite: true
          retention-days: 7

  publish:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: rust:1.100.1-bookworm
    permissions:
      contents: write # the release
      packages: write # the images and the chart
      id-token: write # the signature of the record of origin
      attestations: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          .ci/install conda-tools skopeo gh
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: target/dist
      - name: Sign the record of origin
        id: attest
        uses: actions/attest@v4
        with:
          subject-checksums: target/dist/workflow/subjects.txt
      - name: Publish
        env:
          GITHUB_TOKEN: ${{ github.token }}
          BUNDLE: ${{ steps.attest.outputs.bundle-path }}
        run: |
          cp "$BUNDLE" target/dist/provenance.sigstore.json
          cargo xtask dist publish
