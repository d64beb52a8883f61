# Publishes a release for a tag. Started by hand, it is a rehearsal and publishes nothing.
# This workflow has never run on GitHub. The section Releases of CONTRIBUTING.md says what is tested.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions: {}

concurrency: release-${{ github.ref }}

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.95.0-bookworm
    permissions:
      contents: write # the release
      packages: write # the images and the chart
      id-token: write # the signature of the record of origin
      attestations: write
    env:
      PINTLE_REGISTRY: ghcr.io
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26.8"
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get -qq update
          apt-get -qq install -y python3-venv
          .ci/install zig rust-src nfpm busybox-amd64 busybox-arm64 conda-tools skopeo gh
      - run: cargo xtask dist release
      - name: Keep the files of a rehearsal
        if: github.event_name != 'push'
        uses: actions/upload-artifact@v6
        with:
          name: rehearsal
          path: target/dist
          retention-days: 7
      - name: Sign the record of origin
        id: attest
        if: github.event_name == 'push'
        uses: actions/attest@v4
        with:
          subject-checksums: target/dist/workflow/subjects.txt
      - name: Publish
        if: github.event_name == 'push'
        env:
          GITHUB_TOKEN: ${{ github.token }}
          BUNDLE: ${{ steps.attest.outputs.bundle-path }}
        run: |
          cp "$BUNDLE" target/dist/provenance.sigstore.json
          cargo xtask dist publish
