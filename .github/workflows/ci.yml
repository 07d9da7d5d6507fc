# Run .ci/run for a pull request, and .ci/run --all every night, on request and before a release.
name: CI

on:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: python:3.11-bookworm
      # Tests wait until orphaned processes are reaped, and keep their databases in /dev/shm.
      options: --init --shm-size 4g
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # some tests run earlier releases
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Run the checks
        # kl records a CI job's commit and actor, so the tests must not inherit this job's variables.
        run: >-
          env --ignore-environment PATH="$PATH" HOME=/root LANG=C.UTF-8
          .ci/run ${{ github.event_name != 'pull_request' && '--all' || '' }}
