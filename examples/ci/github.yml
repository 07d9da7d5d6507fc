# Copy to .github/workflows/terraform.yml. docs/plan-and-apply/ci.md has the rules for the server.
name: Terraform

on:
  pull_request:
  merge_group:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      only:
        description: Root modules to select, as names or patterns separated by spaces
        type: string
      exclude:
        description: Root modules to leave out, as names or patterns separated by spaces
        type: string
      accept_deletions:
        description: Continue although a refresh finds no object of a provider
        type: boolean
      ignore_other_states:
        description: Also destroy objects that another state manages
        type: boolean
      ignore_policies:
        description: Names of the policies to ignore, separated by spaces
        type: string

permissions:
  contents: read
  id-token: write

# A merge is planned only after the previous one has ended. GitHub keeps only the newest pending run
# of a group, so each event has its own group: a manual run must not cancel a merge's run.
concurrency: terraform-${{ github.event_name }}-${{ github.ref }}

env:
  KL_STATE_URL: https://kilolock.example.com
  TF_HTTP_USERNAME: ci
  TF_INPUT: "0"
  # These are empty unless the run was started by hand.
  ONLY_ROOTS: ${{ inputs.only }}
  EXCLUDED_ROOTS: ${{ inputs.exclude }}
  ACCEPT_DELETIONS: ${{ inputs.accept_deletions && '-accept-deletions' || '' }}
  IGNORE_OTHER_STATES: ${{ inputs.ignore_other_states && '-ignore-other-states' || '' }}
  IGNORE_POLICIES: ${{ inputs.ignore_policies }}

jobs:
  plan:
    runs-on: ubuntu-24.04
    env:
      RULE: github-${{ github.event_name }}
    outputs:
      changes: ${{ steps.plan.outputs.changes }}
    steps:
      - name: Refuse a fork
        if: github.event_name == 'pull_request' && github.event.pull_request.head.repo.full_name != github.repository
        run: |
          echo "::error::A pull request from a fork is not planned, because a plan can read the state's secrets." \
            "A maintainer can review its code, push it to a branch of this repository, and open a pull request from there."
          exit 1
      - &checkout
        uses: actions/checkout@v7
        with:
          fetch-depth: 0 # kl compares the checkout with the commits of earlier applies
      - &terraform
        uses: hashicorp/setup-terraform@v4
        with:
          terraform_version: 1.15.5
          terraform_wrapper: false # with the wrapper, a cancelled apply cannot save its state
      - &uv
        uses: astral-sh/setup-uv@v10.0.1
        with:
          version: 0.13.15
          # Other workflows can write to caches, so no review or apply may run code from one.
          enable-cache: false
      - &install
        name: Install kl
        env:
          KILOLOCK_PACKAGE: ${{ vars.KILOLOCK_PACKAGE }}
          KILOLOCK_CONSTRAINTS: ${{ vars.KILOLOCK_CONSTRAINTS }}
        run: uv tool install "${KILOLOCK_PACKAGE:?see docs/plan-and-apply/ci.md}" --constraints "${KILOLOCK_CONSTRAINTS:-$(dirname "$KILOLOCK_PACKAGE")/constraints.txt}"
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
          read -ra overrides <<<"$ACCEPT_DELETIONS"
          read -ra policies <<<"$IGNORE_POLICIES"
          for name in "${policies[@]}"; do overrides+=("-ignore-policy=$name"); done
          set -f # kl expands the patterns, and the review file passes them to the apply
          selection=()
          for name in $ONLY_ROOTS; do selection+=("-only=$name"); done
          for name in $EXCLUDED_ROOTS; do selection+=("-exclude=$name"); done
          status=0
          kl plan -recursive -changed -values -detailed-exitcode "${selection[@]}" "${overrides[@]}" \
            -out "$RUNNER_TEMP/review.json" -summary "$GITHUB_STEP_SUMMARY" || status=$?
          if [ -n "${selection[*]}" ]; then
            printf '\n**This run covers only some root modules:**\n\n    %s\n' "${selection[*]}" >>"$GITHUB_STEP_SUMMARY"
          fi
          if [ -n "${overrides[*]}$IGNORE_OTHER_STATES" ]; then
            printf '\n**This run overrides checks:**\n\n    %s\n' "${overrides[*]} $IGNORE_OTHER_STATES" >>"$GITHUB_STEP_SUMMARY"
          fi
          cp "$GITHUB_STEP_SUMMARY" "$RUNNER_TEMP/plan.md"
          test $status = 2 || exit $status # 2 means changes
          echo changes=true >>"$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@v7
        if: github.event_name == 'push' || github.event_name == 'workflow_dispatch'
        with:
          name: review
          path: ${{ runner.temp }}/review.json
          overwrite: true
      - uses: actions/upload-artifact@v7
        if: github.event_name == 'pull_request' && !cancelled() # a failed plan has a summary, too
        with:
          name: summary
          path: ${{ runner.temp }}/plan.md
          overwrite: true
          if-no-files-found: ignore

      # GitHub cancels a step by signalling its shell. With exec, kl gets the signal instead.
      - name: Refresh
        if: github.event_name == 'schedule'
        env:
          KL_WEBHOOK: ${{ secrets.KL_WEBHOOK }}
        # If the root modules need different credentials, repeat this step for each cloud account, with -only.
        # To also find the AWS objects that no state manages, add -unmanaged.
        run: exec kl refresh -recursive -lock-timeout=10m
      - name: Verify
        if: github.event_name == 'schedule'
        run: exec kl plan -recursive -changed -verify -values -lock-timeout=10m -summary "$GITHUB_STEP_SUMMARY"
      # Until a plan has stored this, each pull request refreshes every object. Its own token cannot store it.
      - name: Confirm the provider settings
        if: github.event_name == 'schedule' && !cancelled()
        run: exec kl plan -recursive -changed -refresh -lock-timeout=10m
      - name: Check the policies
        if: github.event_name == 'schedule' && !cancelled()
        run: exec kl check

  # Only this job can write to the pull request. It checks out no code.
  comment:
    needs: plan
    if: github.event.pull_request.head.repo.full_name == github.repository && !cancelled()
    runs-on: ubuntu-24.04
    permissions:
      pull-requests: write
    steps:
      - uses: actions/download-artifact@v8
        continue-on-error: true # the job may have failed before its plan
        with:
          name: summary
          path: ${{ runner.temp }}/summary
      - name: Post the summary
        env:
          TOKEN: ${{ github.token }}
          NUMBER: ${{ github.event.pull_request.number }}
          COMMIT: ${{ github.event.pull_request.head.sha }}
          RESULT: ${{ needs.plan.result }}
          MARKER: <!-- kilolock plan -->
        run: |
          api() {
            curl --fail --silent --show-error --max-time 60 --header "Authorization: Bearer $TOKEN" \
              --request "$1" "$GITHUB_API_URL/repos/$GITHUB_REPOSITORY/$2" "${@:3}"
          }
          give_up() {
            echo "::warning::Cannot post the summary, which needs the permission pull-requests: write. Read it on the page of this run."
            exit 0
          }
          api GET "pulls/$NUMBER" >request.json || give_up
          if [ "$(jq -r .head.sha request.json)" != "$COMMIT" ]; then
            echo "The pull request has a newer commit, so this summary is not posted."
            exit 0
          fi
          {
            printf '%s\n\n' "$MARKER"
            test "$RESULT" = success || printf '**The plan job failed.**\n\n'
            cat "$RUNNER_TEMP/summary/plan.md" || true
            printf '\nCommit %s, [log](%s)\n' "$COMMIT" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/actions/runs/$GITHUB_RUN_ID"
          } | jq --raw-input --slurp '{body: .}' >comment.json

          for page in $(seq 100); do
            api GET "issues/$NUMBER/comments?per_page=100&page=$page" >page.json || give_up
            id=$(jq 'first(.[] | select(.user.login == "github-actions[bot]" and (.body | startswith(env.MARKER))) | .id)' page.json)
            if [ -n "$id" ] || [ "$(jq length page.json)" -lt 100 ]; then break; fi
          done
          if [ -n "$id" ]; then
            api PATCH "issues/comments/$id" --json @comment.json >/dev/null || give_up
          else
            api POST "issues/$NUMBER/comments" --json @comment.json >/dev/null || give_up
          fi

  apply:
    needs: plan
    if: (github.event_name == 'push' || github.event_name == 'workflow_dispatch') && needs.plan.outputs.changes == 'true'
    environment: production # give it required reviewers, or this job does not wait
    runs-on: ubuntu-24.04
    env:
      RULE: ${{ github.event_name == 'push' && 'github-apply' || 'github-manual-apply' }}
    steps:
      - *checkout
      - *terraform
      - *uv
      - *install
      - *sign-in

      # Sign in to your cloud here, with a role that can write.

      - uses: actions/download-artifact@v8
        with:
          name: review
          path: ${{ runner.temp }}
      - name: Apply
        env:
          KL_WEBHOOK: ${{ secrets.KL_WEBHOOK }}
        run: |
          # Any later commit outdates the approval, except in these paths. List only files that Terraform does not read.
          harmless=(':!*.md' ':!LICENSE')
          git fetch origin main
          if ! git diff --stat --exit-code HEAD FETCH_HEAD -- "${harmless[@]}"; then
            echo "::error::This approval is outdated, because main has changed since the plan. Approve the newer run, or start one by hand."
            exit 1
          fi
          read -ra overrides <<<"$ACCEPT_DELETIONS $IGNORE_OTHER_STATES"
          read -ra policies <<<"$IGNORE_POLICIES"
          for name in "${policies[@]}"; do overrides+=("-ignore-policy=$name"); done
          exec kl apply -recursive -lock-timeout=10m "${overrides[@]}" "$RUNNER_TEMP/review.json"

      # A person must start that run. If a bot did, "Prevent self-review" would bar nobody.
      - name: Name the next step for waiting root modules
        if: failure()
        run: |
          if jq --exit-status 'any(.roots[]; .waiting)' "$RUNNER_TEMP/review.json" >/dev/null; then
            workflow=$(basename "${GITHUB_WORKFLOW_REF%@*}")
            echo "Some root modules were waiting for this apply. Start their second review:" \
              "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/actions/workflows/$workflow" | tee -a "$GITHUB_STEP_SUMMARY"
          fi

      # A state that Terraform could not save would be deleted with the runner.
      - name: Recover
        if: failure() || cancelled()
        run: |
          unfinished() { test -n "$(find "$1" -name errored.tfstate -o -path '*/kl/run-*/apply_id')"; }
          for pause in 0 30 60 120; do
            unfinished . || break
            sleep $pause
            kl plan -recursive -list -json | jq -r '.[] | .name, .directory' | while read -r root && read -r directory; do
              unfinished "./$directory" || continue
              case $root in
                *:*) kl recover -root="$root" ;; # a named [[root]] of .kl.toml
                *) kl -chdir="$directory" recover || kl recover -root="$root" ;;
              esac || true
            done
          done
          if unfinished .; then
            # Copy these files to private storage here. They have secrets, so never upload them as an artifact.
            find . -name errored.tfstate
            echo "::error::The recovery failed. Before the next apply, release the locks, and import the created objects that the state lacks."
            exit 1
          fi
