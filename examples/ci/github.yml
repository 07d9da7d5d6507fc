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

# A merge is planned only after the run of the previous merge has ended.
concurrency: terraform-${{ github.event_name }}-${{ github.ref }}

env:
  KL_STATE_URL: https://kilolock.example.com
  TF_HTTP_USERNAME: ci
  TF_INPUT: "0"

jobs:
  plan:
    runs-on: ubuntu-24.04
    env:
      RULE: github-${{ github.event_name }}
    outputs:
      changes: ${{ steps.plan.outputs.changes }}
    steps:
      - &checkout
        uses: actions/checkout@v4
        with:
          fetch-depth: 0 # kl compares the checkout with the commits of earlier applies
      - &terraform
        uses: hashicorp/setup-terraform@v3
        with:
          terraform_version: 1.15.5
          terraform_wrapper: false # with the wrapper, a cancelled apply cannot save its state
      - &install
        name: Install kl
        env:
          KILOLOCK_PACKAGE: ${{ vars.KILOLOCK_PACKAGE }}
        run: pipx install "$KILOLOCK_PACKAGE"
      - &sign-in
        name: Sign in to Kilolock
        run: |
          token=$(kl token "$KL_STATE_URL" "$RULE")
          echo "::add-mask::$token"
          echo "TF_HTTP_PASSWORD=$token" >>"$GITHUB_ENV"

      # Sign in to your cloud here, with a read-only role.

      - name: Plan
        id: plan
        if: github.event_name != 'schedule'
        run: |
          kl plan -recursive -changed -detailed-exitcode -out "$RUNNER_TEMP/review.json" -summary "$GITHUB_STEP_SUMMARY" && exit
          test $? = 2 # 2 means changes; any other status is an error
          echo changes=true >>"$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@v4
        if: github.event_name == 'push'
        with:
          name: review
          path: ${{ runner.temp }}/review.json
          overwrite: true

      # GitHub cancels a step by signalling its shell. With exec, kl gets the signal instead.
      - name: Refresh
        if: github.event_name == 'schedule'
        run: exec kl refresh -recursive -lock-timeout=10m
      - name: Verify
        if: github.event_name == 'schedule'
        run: exec kl plan -recursive -changed -verify -lock-timeout=10m -summary "$GITHUB_STEP_SUMMARY"

  apply:
    needs: plan
    if: github.event_name == 'push' && needs.plan.outputs.changes == 'true'
    environment: production # give it required reviewers, or this job does not wait
    runs-on: ubuntu-24.04
    env:
      RULE: github-apply
    steps:
      - *checkout
      - *terraform
      - *install
      - *sign-in

      # Sign in to your cloud here, with a role that can write.

      - uses: actions/download-artifact@v4
        with:
          name: review
          path: ${{ runner.temp }}
      - name: Apply
        run: |
          git fetch origin main
          git diff --stat --exit-code HEAD FETCH_HEAD # an outdated run would undo later merges
          exec kl apply -recursive -lock-timeout=10m "$RUNNER_TEMP/review.json"
