# Copy to .github/workflows/terraform.yml. docs/ci.md has the rules for the server.
name: Terraform

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read
  id-token: write

concurrency: terraform-${{ github.event_name }}-${{ github.ref }}

env:
  KL_STATE_URL: https://kilolock.example.com
  TF_HTTP_USERNAME: ci
  TF_INPUT: "0"

jobs:
  terraform:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # kl compares the checkout with the commits of earlier applies
      - uses: hashicorp/setup-terraform@v3
        with:
          terraform_version: 1.15.5
          terraform_wrapper: false # with the wrapper, a cancelled apply cannot save its state
      - name: Install kl
        env:
          KILOLOCK_PACKAGE: ${{ vars.KILOLOCK_PACKAGE }}
        run: pipx install "$KILOLOCK_PACKAGE"

      # Sign in to your cloud here, with a read-only role unless the event is a push.

      - name: Sign in to Kilolock
        run: |
          token=$(kl token "$KL_STATE_URL" "github-$GITHUB_EVENT_NAME")
          echo "::add-mask::$token"
          echo "TF_HTTP_PASSWORD=$token" >>"$GITHUB_ENV"

      # GitHub cancels a step by signalling its shell. With exec, kl gets the signal instead.
      - name: Plan
        if: github.event_name == 'pull_request'
        run: exec kl plan -recursive -changed -summary "$GITHUB_STEP_SUMMARY"
      - name: Apply
        if: github.event_name == 'push'
        run: |
          git fetch origin main
          git diff --stat --exit-code HEAD FETCH_HEAD # an outdated run would undo later merges
          exec kl apply -recursive -changed -allow-removed -auto-approve -lock-timeout=10m
      - name: Refresh
        if: github.event_name == 'schedule'
        run: exec kl refresh -recursive -lock-timeout=10m
      - name: Verify
        if: github.event_name == 'schedule'
        run: exec kl plan -recursive -changed -verify -lock-timeout=10m -summary "$GITHUB_STEP_SUMMARY"
