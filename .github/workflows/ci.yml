# Run the three parts of .ci/run --all for a pull request, every night, on request and before a release.
# The benchmarks, the chaos tests and the newest OpenTofu run then too, except for a pull request.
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
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: &container
      image: python:3.11-bookworm
      # Tests wait until orphaned processes are reaped, and keep their databases in /dev/shm if it has
      # 8 GB free. The size is only a limit, and reserves no memory.
      options: --init --shm-size 12g
    steps:
      - &checkout
        uses: actions/checkout@v7
        with:
          fetch-depth: 0 # some tests run earlier releases
          persist-credentials: false
      - &trust-checkout
        name: Let root use the runner's checkout
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - &micromamba
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Run the checks
        # kl records a CI job's commit and actor, so the tests must not inherit this job's variables.
        run: >-
          env --ignore-environment PATH="$PATH" HOME=/root LANG=C.UTF-8
          .ci/run --all --part ${{ matrix.part }}/3

  bench-and-chaos:
    if: github.event_name != 'pull_request'
    strategy:
      fail-fast: false
      matrix:
        target: [bench, chaos]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: *container
    steps:
      - *checkout
      - *trust-checkout
      - *micromamba
      - name: Run make ${{ matrix.target }}
        run: >-
          env --ignore-environment PATH="$PATH" HOME=/root LANG=C.UTF-8
          .ci/run --${{ matrix.target }}

  newest-tofu:
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - *checkout
      - *micromamba
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: opentofu/setup-opentofu@v1
        with:
          tofu_version: "~1.12.0"
          tofu_wrapper: false
      - name: Install Kilolock and the test tools
        run: make setup && .ci/get-tools "$RUNNER_TEMP/tools"
        env:
          PIP_CONSTRAINT: ${{ github.workspace }}/deploy/constraints.txt
      - name: Run one test of each feature
        run: |
          newest=$(command -v tofu)
          # shellcheck source=/dev/null
          . "$RUNNER_TEMP/tools/env"
          env --ignore-environment PATH="$PATH" HOME="$HOME" LANG=C.UTF-8 \
            KL_TEST_PROVIDER_MIRROR="$KL_TEST_PROVIDER_MIRROR" AWS_EC2_METADATA_DISABLED=true \
            .ci/test-newest-tofu "$newest"

  macos:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: hashicorp/setup-terraform@v3
        with:
          terraform_version: "~1.15.0"
          terraform_wrapper: false
      - name: Install PostgreSQL
        run: brew install postgresql@18
      - name: Install Kilolock and the test tools
        run: make setup
        env:
          PIP_CONSTRAINT: ${{ github.workspace }}/deploy/constraints.txt
      - name: Follow the tutorial, run the demos, and plan over TLS
        run: >-
          env -i PATH="$PATH" HOME="$HOME" TMPDIR="$TMPDIR" LANG=en_US.UTF-8 KL_TEST_STRICT=1
          .venv/bin/python -m pytest -m 'not repeat'
          tests/acceptance/test_docs.py::test_tutorial
          tests/acceptance/test_demos.py
          tests/roots/test_root_network.py
