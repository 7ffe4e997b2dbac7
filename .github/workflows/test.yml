name: Test

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * 1" # runs all tests, and finds new vulnerabilities
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the lint of new code compares with an earlier commit
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: make lint

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The tests start their own Incus servers, which needs root on Debian, loop devices and cgroups.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init --cgroupns=host
      volumes: ["/dev:/dev", "/var/tmp:/var/tmp", "/lib/modules:/lib/modules:ro"]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build earlier releases
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - if: github.event_name != 'schedule' && github.ref_type != 'tag'
        run: .ci/run demo test
      - if: github.event_name == 'schedule' || github.ref_type == 'tag'
        run: make setup
      - if: github.event_name == 'schedule' || github.ref_type == 'tag'
        uses: hashicorp/setup-terraform@v3
        with:
          terraform_wrapper: false
      - if: github.event_name == 'schedule' || github.ref_type == 'tag'
        run: make test-all release-check
