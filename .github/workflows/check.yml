# The quick checks, which need only Go and make. .ci/run has all checks that a change must pass.
name: check

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - run: make check
      - run: make test

  macos:
    runs-on: macos-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - run: make test
      - run: go -C tests test -timeout 20m ./portable
        env:
          COORDD_BINARY: ${{ github.workspace }}/bin/coordd

  # These are the tests that make test-windows runs under Wine.
  windows:
    runs-on: windows-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - run: go build -o bin/coordd.exe ./cmd/coordd
      - run: go test -timeout 20m ./embed/coorddtest ./pkg/syserr ./pkg/vfs
      - run: go -C tests test -timeout 20m ./portable
        env:
          COORDD_BINARY: ${{ github.workspace }}/bin/coordd.exe
