name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    strategy:
      fail-fast: false
      matrix:
        part: [core, extended]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests need Debian's etcd 3.4, and root with namespaces and mounts.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: ~/.cache/pintle
          key: programs-${{ matrix.part }}-${{ hashFiles('.ci/**', 'testing/e2e/peers/**', 'testing/e2e/clients/**', 'docs/develop/recipes/*/**') }}
          restore-keys: programs-${{ matrix.part }}-
      - name: Install what .ci/install expects
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          micromamba create -y -q -p /opt/tools -c conda-forge python=3.15 openjdk=25 maven=3.10
          echo /opt/tools/bin >>"$GITHUB_PATH"
          # Debian 12 has GCC 12, which does not know C23. The headers and libraries stay Debian's.
          micromamba create -y -q -p /opt/gcc -c conda-forge gcc=16 gxx=16
          for name in cc gcc c++ g++; do
            printf '#!/bin/sh\nexec /opt/gcc/bin/%s --sysroot=/ "$@"\n' "$name" >"/usr/local/bin/$name"
            chmod 755 "/usr/local/bin/$name"
          done
      - run: .ci/run ${{ matrix.part }}
