name: Weekly

on:
  schedule:
    - cron: "17 3 * * 1" # each run draws new seeds, and lint finds new vulnerabilities
  workflow_dispatch:

permissions:
  contents: read

jobs:
  weekly:
    strategy:
      fail-fast: false
      matrix:
        target: [test-all, torture, test-host, release-check, lint]
    uses: ./.github/workflows/suite.yml
    with:
      target: ${{ matrix.target }}
