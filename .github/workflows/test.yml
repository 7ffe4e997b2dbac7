name: Test

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: test-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the lint of new code compares with an earlier commit
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: make lint vet vet-others docs-check

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The tests start their own Incus servers, which needs root on Debian, loop devices and cgroups.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --cgroupns=host
      volumes: ["/dev:/dev", "/var/tmp:/var/tmp", "/lib/modules:/lib/modules:ro"]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run demo test
