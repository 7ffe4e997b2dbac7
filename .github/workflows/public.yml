name: Public images

on:
  schedule:
    - cron: "17 3 * * 3" # finds what new builds of the images break
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-public:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The test starts its own Incus server, which needs root on Debian, loop devices and cgroups.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --cgroupns=host
      volumes: ["/dev:/dev", "/var/tmp:/var/tmp", "/lib/modules:/lib/modules:ro"]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make test-public
