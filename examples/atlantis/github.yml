# Copy to .github/workflows/after-merge.yml, and copy both scripts of this directory to .ci/.
# docs/plan-and-apply/atlantis.md has the rule for the server.
name: After the merge

on:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read
  id-token: write

concurrency: after-merge

env:
  KL_STATE_URL: https://kilolock.example.com
  TF_HTTP_USERNAME: ci
  # A manual run is a nightly one, too.
  NIGHTLY: ${{ github.event_name != 'push' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # kl compares the checkout with the commits of earlier applies
      - uses: hashicorp/setup-terraform@v4
        with:
          terraform_version: 1.15.5 # the same as in Atlantis
          terraform_wrapper: false # with the wrapper, a cancelled apply cannot save its state
      - uses: astral-sh/setup-uv@v10.0.1
        with:
          version: 0.13.15
          # Other workflows can write to caches, so no job that writes may run code from one.
          enable-cache: false
      - name: Install kl
        env:
          KILOLOCK_PACKAGE: ${{ vars.KILOLOCK_PACKAGE }}
          KILOLOCK_CONSTRAINTS: ${{ vars.KILOLOCK_CONSTRAINTS }}
        run: uv tool install "${KILOLOCK_PACKAGE:?see docs/plan-and-apply/ci.md}" --constraints "${KILOLOCK_CONSTRAINTS:-$(dirname "$KILOLOCK_PACKAGE")/constraints.txt}"
      - name: Sign in to Kilolock
        run: |
          token=$(kl token "$KL_STATE_URL" github-after-merge)
          echo "::add-mask::$token"
          echo "TF_HTTP_PASSWORD=$token" >>"$GITHUB_ENV"

      # Sign in to your cloud here, with a read-only role.

      # GitHub cancels a step by signalling its shell. With exec, the script gets the signal instead.
      - name: Check the default branch
        run: exec .ci/after-merge.sh
