# Copy to .github/workflows/terraform.yml. docs/plan-and-apply/ci.md has the rules for the server.
#
# A merge applies its own commit within the plan that its pull request's comment shows. Whatever is
# left is planned again, and waits until a person applies that plan by its number. That number is
# the ID of the artifact with the review file.
#
#   A pull request:    plan, comment
#   A push to main:    find, apply, plan (unless all was applied), comment
#   A run by hand:     plan; with a review's number: find, apply, plan (unless all was applied)
#   The nightly run:   plan
name: Terraform
# Whoever approves an apply by number sees its inputs here.
run-name: >-
  ${{ inputs.review && format('Apply review {0} (accept deletions: {1}, ignore other states: {2}, ignore policies: {3})',
  inputs.review, inputs.accept_deletions, inputs.ignore_other_states, inputs.ignore_policies || 'none') || '' }}

on:
  pull_request:
  merge_group:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      review:
        description: The number of a review to apply. Without it, the run only plans.
        type: string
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

env:
  KL_STATE_URL: https://kilolock.example.com
  TF_HTTP_USERNAME: ci
  TF_INPUT: "0"

jobs:
  # This job finds the review that may be applied. Without one, the apply is skipped.
  find:
    if: github.event_name == 'push' || inputs.review
    runs-on: ubuntu-24.04
    permissions:
      actions: read
      pull-requests: read
    env:
      TOKEN: ${{ github.token }}
    outputs:
      pull-request: ${{ steps.pull-request.outputs.number }}
      found: ${{ steps.download.outputs.found }}
    steps:
      - &api
        name: Define the API calls
        run: |
          cat >"$RUNNER_TEMP/api.sh" <<'EOF'
          set -o pipefail
          export MARKER='<!-- kilolock plan -->'
          api() {
            curl --fail --silent --show-error --location --max-time 60 --header "Authorization: Bearer $TOKEN" \
              --request "$1" "$GITHUB_API_URL/repos/$GITHUB_REPOSITORY/$2" "${@:3}"
          }
          # Print the comment with a pull request's plan. Anyone can type or quote the marker, so it
          # counts only at the very start of a comment by the bot.
          plan_comment() {
            for page in $(seq 100); do
              comments=$(api GET "issues/$1/comments?per_page=100&page=$page") || return
              found=$(jq 'first(.[] | select(.user.login == "github-actions[bot]" and (.body | startswith(env.MARKER))))' <<<"$comments")
              if [ -n "$found" ] || [ "$(jq length <<<"$comments")" -lt 100 ]; then break; fi
            done
            printf '%s' "$found"
          }
          # Print the request body for a comment: a heading, the plan if there is one, and a link.
          compose() {
            {
              printf '%s\n\n' "$1"
              test ! -e "$RUNNER_TEMP/plan.md" || cat "$RUNNER_TEMP/plan.md"
              printf '\nCommit %s, [log](%s)\n' "$COMMIT" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/actions/runs/$GITHUB_RUN_ID"
            } | jq --raw-input --slurp '{body: .}'
          }
          EOF

      - name: Find the merged pull request
        id: pull-request
        if: github.event_name == 'push'
        run: |
          source "$RUNNER_TEMP/api.sh"
          # GitHub may need some time after a merge to link the commit to its pull request.
          for pause in 0 5 15 40; do
            sleep $pause
            # A merge into another branch approves nothing, even if its commit reaches main later.
            api GET "commits/$GITHUB_SHA/pulls?per_page=100" |
              jq 'first(.[] | select(.merged_at and (.base.ref // "main") == "main"))' >"$RUNNER_TEMP/merged.json"
            if [ -s "$RUNNER_TEMP/merged.json" ]; then break; fi
          done
          number=$(jq .number "$RUNNER_TEMP/merged.json")
          test -n "$number" || echo "::notice::Nothing is applied, because this commit has no pull request that was merged into main."
          echo "number=$number" >>"$GITHUB_OUTPUT"

      - name: Read the review's number from its comment
        id: comment
        if: steps.pull-request.outputs.number
        env:
          NUMBER: ${{ steps.pull-request.outputs.number }}
        run: |
          source "$RUNNER_TEMP/api.sh"
          head=$(api GET "pulls/$NUMBER" | jq -r .head.sha)
          merged_at=$(jq -r .merged_at "$RUNNER_TEMP/merged.json")
          # Nobody has approved a comment that was written after the merge. The comment of an earlier
          # commit remains if the last commit's run was cancelled, or has not finished.
          review=$(plan_comment "$NUMBER" | jq -r --arg head "$head" --arg merged_at "$merged_at" '
            select(.updated_at < $merged_at)
            | .body | capture("\\A\(env.MARKER)<!-- review (?<number>[0-9]+) --><!-- commit \($head) -->").number')
          test -n "$review" || echo "::warning::Nothing is applied, because its pull request showed no successful plan of its last commit when it was merged."
          echo "review=$review" >>"$GITHUB_OUTPUT"

      - name: Download the review
        id: download
        if: inputs.review || steps.comment.outputs.review
        env:
          REVIEW: ${{ inputs.review || steps.comment.outputs.review }}
        run: |
          source "$RUNNER_TEMP/api.sh"
          if [[ $REVIEW == *[!0-9]* ]]; then
            echo "::error::The input review must be a number. Run the workflow without it to get one."
            exit 1
          fi
          cd "$RUNNER_TEMP"
          if api GET "actions/artifacts/$REVIEW/zip" --output review.zip && unzip -q review.zip review.json plan.md; then
            echo found=true >>"$GITHUB_OUTPUT"
            cat plan.md >>"$GITHUB_STEP_SUMMARY" # for a second approval
          else
            echo "::warning::Nothing is applied, because review $REVIEW cannot be downloaded. It may have expired, or its plan has failed."
          fi
      - uses: actions/upload-artifact@v7
        if: steps.download.outputs.found
        with:
          name: approved
          path: ${{ runner.temp }}/review.json
          overwrite: true

  apply:
    needs: find
    if: needs.find.outputs.found
    environment: production # limit it to main; if it has required reviewers, each apply waits for them
    concurrency:
      group: terraform-apply
      queue: max # by default, a new job would cancel the one that is waiting
    runs-on: ubuntu-24.04
    env:
      RULE: ${{ github.event_name == 'push' && 'github-apply' || 'github-manual-apply' }}
    outputs:
      applied: ${{ steps.apply.outputs.applied }}
    steps:
      - uses: actions/checkout@v7
        with:
          # A rerun takes the newest commit instead of its own, so that it restores no old code.
          ref: ${{ github.run_attempt != '1' && 'main' || '' }}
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
      - &flags
        name: Turn the inputs into flags
        env: # these are empty unless the run was started by hand
          ONLY_ROOTS: ${{ inputs.only }}
          EXCLUDED_ROOTS: ${{ inputs.exclude }}
          IGNORED_POLICIES: ${{ inputs.ignore_policies }}
          ACCEPT_DELETIONS: ${{ inputs.accept_deletions }}
        run: |
          set -f # kl expands the patterns
          {
            for name in $ONLY_ROOTS; do echo "-only=$name"; done
            for name in $EXCLUDED_ROOTS; do echo "-exclude=$name"; done
            for name in $IGNORED_POLICIES; do echo "-ignore-policy=$name"; done
            if [ "$ACCEPT_DELETIONS" = true ]; then echo -accept-deletions; fi
          } >"$RUNNER_TEMP/flags"

      # Sign in to your cloud here, with a role that can write.

      - uses: actions/download-artifact@v8
        with:
          name: approved
          path: ${{ runner.temp }}

      # An apply that stops does not fail this job, because a later merge may have done its work.
      # The job `plan` fails if something is left.
      - name: Apply
        id: apply
        env:
          KL_WEBHOOK: ${{ secrets.KL_WEBHOOK }}
          IGNORE_OTHER_STATES: ${{ inputs.ignore_other_states }}
        run: |
          mapfile -t flags <"$RUNNER_TEMP/flags"
          if [ "$IGNORE_OTHER_STATES" = true ]; then flags+=(-ignore-other-states); fi

          # GitHub cancels a step by signalling its shell. Pass that on, so that Terraform saves its state.
          trap 'kill -INT $! || true' INT
          trap 'kill -TERM $! || true' TERM
          set -m # without job control, a background process ignores SIGINT
          kl apply -recursive -lock-timeout=10m "${flags[@]}" -summary "$GITHUB_STEP_SUMMARY" "$RUNNER_TEMP/review.json" &

          applied=true
          until wait $!; do
            if kill -0 $! 2>/dev/null; then continue; fi # a signal has ended the wait, but kl still runs
            echo "::warning::The apply has failed or stopped. The job plan shows what is left."
            applied=false
            break
          done
          echo "applied=$applied" >>"$GITHUB_OUTPUT"

          # A failure of Terraform always fails this job. After a failed rollout, the next plan can be empty.
          if grep --quiet '^### Apply: .*; more may have changed' "$GITHUB_STEP_SUMMARY"; then exit 1; fi

      # A state that Terraform could not save would be deleted with the runner.
      - name: Recover
        if: steps.apply.outputs.applied == 'false' || failure() || cancelled()
        run: |
          unfinished() { test -n "$(find "$1" -name errored.tfstate -o -path '*/kl/run-*/apply_id')"; }
          unfinished . || exit 0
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
          else
            echo "::error::The state was recovered. Before the next apply, run any kl unlock command that this log shows."
          fi
          exit 1

  plan:
    needs: [find, apply]
    if: needs.apply.outputs.applied != 'true' && !cancelled()
    runs-on: ubuntu-24.04
    env:
      RULE: github-${{ github.event_name }}
    outputs:
      # "changes", "unchanged", or empty if the plan has failed
      result: ${{ steps.plan.outputs.result }}
      artifact: ${{ steps.upload.outputs.artifact-id }}
    steps:
      - name: Refuse a fork
        if: github.event_name == 'pull_request' && github.event.pull_request.head.repo.full_name != github.repository
        run: |
          echo "::error::A pull request from a fork is not planned, because a plan can read the state's secrets." \
            "A maintainer can review its code, push it to a branch of this repository, and open a pull request from there."
          exit 1
      - uses: actions/checkout@v7
        with:
          # On main, plan the newest commit. A plan of this run's commit would undo later merges.
          ref: ${{ github.ref == 'refs/heads/main' && 'main' || '' }}
          fetch-depth: 0
      - *terraform
      - *uv
      - *install
      - *sign-in
      - *flags

      # Sign in to your cloud here, with a read-only role.

      - name: Plan
        id: plan
        if: github.event_name != 'schedule'
        run: |
          mapfile -t flags <"$RUNNER_TEMP/flags"
          status=0
          kl plan -recursive -changed -values -detailed-exitcode "${flags[@]}" \
            -out "$RUNNER_TEMP/unchecked.json" -summary "$GITHUB_STEP_SUMMARY" || status=$?
          if [ -n "${flags[*]}" ]; then
            printf '\n**This run selects root modules, or overrides checks:**\n\n    %s\n' "${flags[*]}" >>"$GITHUB_STEP_SUMMARY"
          fi
          cp "$GITHUB_STEP_SUMMARY" "$RUNNER_TEMP/plan.md"
          case $status in
            0) echo result=unchanged >>"$GITHUB_OUTPUT" ;;
            2) echo result=changes >>"$GITHUB_OUTPUT" ;;
            *) exit 1 ;;
          esac
          # A failed plan can write its file, too. Only this name is uploaded, and can be applied.
          mv "$RUNNER_TEMP/unchecked.json" "$RUNNER_TEMP/review.json"
      - uses: actions/upload-artifact@v7
        id: upload
        if: github.event_name != 'schedule' && !cancelled() # a failed plan has a summary, too
        with:
          name: review
          path: |
            ${{ runner.temp }}/review.json
            ${{ runner.temp }}/plan.md
          overwrite: true
          if-no-files-found: ignore

      - name: Offer the plan, and fail if an apply has left it
        if: github.ref == 'refs/heads/main' && steps.plan.outputs.result == 'changes'
        env:
          REVIEW: ${{ steps.upload.outputs.artifact-id }}
          WAS_TO_APPLY: ${{ needs.find.result != 'skipped' }}
        run: |
          offer="To apply this plan, run the workflow with the review $REVIEW"
          if [ "$GITHUB_EVENT_NAME" = workflow_dispatch ]; then offer+=", and otherwise the same inputs"; fi
          printf '\n%s.\n' "$offer" | tee -a "$GITHUB_STEP_SUMMARY"
          if [ "$WAS_TO_APPLY" = true ]; then
            echo "::error::Changes are left on main. $offer."
            exit 1
          fi

      # GitHub cancels a step by signalling its shell. With exec, kl gets the signal instead.
      - name: Refresh
        if: github.event_name == 'schedule'
        env:
          KL_WEBHOOK: ${{ secrets.KL_WEBHOOK }}
        # If the root modules need different credentials, repeat this step for each cloud account, with -only.
        # To also find the AWS objects that no state manages, add -unmanaged.
        run: exec kl refresh -recursive -lock-timeout=10m
      - name: Verify that main is applied
        if: github.event_name == 'schedule'
        # To leave out a root module that always has changes, add -exclude=NAME.
        run: exec kl plan -recursive -changed -verify -detailed-exitcode -values -lock-timeout=10m -summary "$GITHUB_STEP_SUMMARY"
      # Until a plan has stored this, each pull request refreshes every object. Its own token cannot store it.
      - name: Confirm the provider settings
        if: github.event_name == 'schedule' && !cancelled()
        run: exec kl plan -recursive -changed -refresh -lock-timeout=10m
      - name: Check the policies
        if: github.event_name == 'schedule' && !cancelled()
        run: exec kl check

  # Only this job can write to the pull request. It checks out no code.
  comment:
    needs: [find, apply, plan]
    if: (needs.find.outputs.pull-request || github.event.pull_request.head.repo.full_name == github.repository) && !cancelled()
    runs-on: ubuntu-24.04
    permissions:
      pull-requests: write
    env:
      TOKEN: ${{ github.token }}
      NUMBER: ${{ needs.find.outputs.pull-request || github.event.pull_request.number }}
      PLAN: ${{ needs.plan.outputs.result }}
      REVIEW: ${{ needs.plan.outputs.artifact }}
    steps:
      - *api
      - uses: actions/download-artifact@v8
        if: needs.plan.outputs.artifact
        with:
          name: review
          path: ${{ runner.temp }}

      - name: Show the plan
        if: github.event_name == 'pull_request'
        env:
          COMMIT: ${{ github.event.pull_request.head.sha }}
          PLAN_JOB: ${{ needs.plan.result }}
        run: |
          source "$RUNNER_TEMP/api.sh"
          give_up() {
            echo "::error::Cannot post the plan, so a merge would not apply it. This job needs the permission pull-requests: write."
            exit 1
          }
          if [ "$PLAN_JOB" = success ]; then
            body=$(compose "$MARKER<!-- review $REVIEW --><!-- commit $COMMIT -->")
          else
            body=$(compose "$MARKER"$'\n\n**The plan job failed.** A merge would apply nothing.')
          fi
          id=$(plan_comment "$NUMBER" | jq .id) || give_up

          # The comment is what the merge approves, so check this as late as possible.
          is_current=$(api GET "pulls/$NUMBER" | jq '.state == "open" and .head.sha == env.COMMIT') || give_up
          if [ "$is_current" != true ]; then
            echo "The pull request is closed or has a newer commit, so this plan is not posted."
          elif [ -n "$id" ]; then
            api PATCH "issues/comments/$id" --json @- <<<"$body" >/dev/null || give_up
          else
            api POST "issues/$NUMBER/comments" --json @- <<<"$body" >/dev/null || give_up
          fi

      - name: Report the result of the merge
        if: github.event_name == 'push'
        env:
          APPLIED: ${{ needs.apply.outputs.applied }}
          APPLY_JOB: ${{ needs.apply.result }}
        run: |
          source "$RUNNER_TEMP/api.sh"
          COMMIT=$GITHUB_SHA
          outcome="**Not fully applied.** The log has the reason."
          if [ "$APPLY_JOB" = failure ] || [ "$APPLY_JOB" = cancelled ]; then
            outcome="**The apply job failed. Read its log before you apply anything.**"
          elif [ "$APPLIED" = true ] || [ "$PLAN" = unchanged ]; then
            outcome="**Applied.**"
          fi

          if [ "$APPLIED" = true ]; then
            next=
          elif [ "$PLAN" = unchanged ]; then
            next="This run did not finish an apply, but a new plan finds nothing to do on main."
            rm -f "$RUNNER_TEMP/plan.md"
          elif [ "$PLAN" = changes ] && [ -n "$REVIEW" ]; then
            next="These changes on main are not applied. To apply them, run the workflow with the review $REVIEW."
          else
            next="The plan of main has failed. Merge a fix, or run the workflow for a new plan, which can exclude a broken root module, or ignore a policy."
          fi

          compose "$outcome $next" | api POST "issues/$NUMBER/comments" --json @- >/dev/null ||
            echo "::warning::Cannot post the result, which needs the permission pull-requests: write. $outcome $next"
