name: Suite

on:
  workflow_call:
    inputs:
      target: { type: string, required: true }

permissions:
  contents: read

jobs:
  suite:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The tests start their own Incus servers, which needs root on Debian, loop devices and cgroups.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --cgroupns=host
      volumes: ["/dev:/dev", "/var/tmp:/var/tmp", "/lib/modules:/lib/modules:ro"]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build earlier releases, and the linter compares with one
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make packages # the next step needs unzip
      - uses: hashicorp/setup-terraform@v3
        with:
          terraform_wrapper: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: make "$TARGET"
        env:
          TARGET: ${{ inputs.target }}
