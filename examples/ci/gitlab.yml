# Copy to terraform.gitlab-ci.yml, and include that file in .gitlab-ci.yml.
# docs/plan-and-apply/ci.md has the rules for the server.
# Your other jobs must run in merge request pipelines, too: docs/plan-and-apply/ci.md has the workflow rules.
#
# A merge applies its own commit within the plan that its merge request's comment shows. Whatever is
# left is planned again, and waits until a person applies that plan by its number. That number is
# the ID of the job whose artifacts have the review file.
#
#   A merge request:       terraform-plan, -comment
#   A push to main:        terraform-find, -apply, -review, -result
#   A pipeline by hand:    terraform-review; with a review's number: terraform-find, -apply, -review
#   The nightly pipeline:  terraform-refresh, -verify, -confirm, -check
#
# The jobs pass their results on as small files in .terraform/ci, where kl looks for no input files.

# Two stages of your pipeline, in this order. GitLab has these two by default.
.terraform-stages:
  plan: &plan-stage test
  apply: &apply-stage deploy

# These count only in a pipeline that was started by hand.
variables:
  KILOLOCK_REVIEW:
    description: The number of a review to apply. Without it, the pipeline only plans.
    value: ""
  KILOLOCK_ONLY:
    description: Root modules to select, as names or patterns separated by spaces
    value: ""
  KILOLOCK_EXCLUDE:
    description: Root modules to leave out, as names or patterns separated by spaces
    value: ""
  KILOLOCK_ACCEPT_DELETIONS:
    description: Continue although a refresh finds no object of a provider
    value: "false"
    options: ["false", "true"]
  KILOLOCK_IGNORE_OTHER_STATES:
    description: Also destroy objects that another state manages
    value: "false"
    options: ["false", "true"]
  KILOLOCK_IGNORE_POLICIES:
    description: Names of the policies to ignore, separated by spaces
    value: ""

# No job inherits the defaults of .gitlab-ci.yml, which are meant for your other jobs.
.terraform-runner:
  # tags: [terraform] # if your runners need tags
  image:
    name: $KILOLOCK_IMAGE # has uv, Python 3.11 or later, terraform, git, curl and jq
    entrypoint: [""]
  inherit:
    default: false
  stage: *plan-stage

.terraform-kl:
  extends: .terraform-runner
  variables:
    KL_STATE_URL: https://kilolock.example.com
    KILOLOCK_RULE: gitlab-plan
    TF_HTTP_USERNAME: ci
    TF_INPUT: "0"
    GIT_DEPTH: "0" # kl compares the checkout with the commits of earlier applies
    # The checkout belongs to root, so git would refuse it in an image with another user.
    GIT_CONFIG_COUNT: "1"
    GIT_CONFIG_KEY_0: safe.directory
    GIT_CONFIG_VALUE_0: $CI_PROJECT_DIR
  id_tokens:
    KL_ID_TOKEN:
      aud: https://kilolock.example.com
  before_script:
    - &home test -w "$HOME" || export HOME="$(mktemp -d)"
    # GitLab caches only paths in the checkout. kl looks for no input files in .terraform.
    - &uv |
      uv_dir=$CI_PROJECT_DIR/.terraform/uv
      export UV_CACHE_DIR="$uv_dir/cache" UV_TOOL_DIR="$uv_dir/tools" UV_TOOL_BIN_DIR="$uv_dir/bin" PATH="$uv_dir/bin:$PATH"
    - uv tool install "${KILOLOCK_PACKAGE:?see docs/plan-and-apply/ci.md}" --constraints "${KILOLOCK_CONSTRAINTS:-$(dirname "$KILOLOCK_PACKAGE")/constraints.txt}"
    - TF_HTTP_PASSWORD=$(kl token "$KL_STATE_URL" "$KILOLOCK_RULE")
    - export TF_HTTP_PASSWORD
    - mkdir -p .terraform/ci

# These jobs check out no code. Limit KILOLOCK_COMMENT_TOKEN to their environment.
.terraform-api:
  extends: .terraform-runner
  environment:
    name: terraform-comment
    action: prepare
  variables:
    GIT_STRATEGY: empty # needs GitLab Runner 17.3
    MARKER: <!-- kilolock plan -->
  before_script:
    - mkdir -p .terraform/ci
    - |
      api() {
        method=$1 path=$2
        shift 2
        curl --fail --silent --show-error --location --max-time 60 --header "Authorization: Bearer $KILOLOCK_COMMENT_TOKEN" \
          --header "Content-Type: application/json" --request "$method" "$CI_API_V4_URL/$path" "$@"
      }
      give_up() {
        echo "GitLab's API has refused a request. This job needs KILOLOCK_COMMENT_TOKEN, with the role Reporter and the scope api."
        exit 1
      }
      # Write the comment with a merge request's plan to comment.json. Anyone can type or quote the
      # marker, so it counts only at the very start of a comment by the token's user.
      find_plan_comment() {
        user=$(api GET user) || give_up
        for page in $(seq 100); do
          api GET "$1/notes?sort=asc&per_page=100&page=$page" >page.json || give_up
          jq --argjson user "$user" 'first(.[] | select(.author.id == $user.id and (.body | startswith(env.MARKER))))' page.json >comment.json
          if [ -s comment.json ] || [ "$(jq length page.json)" -lt 100 ]; then break; fi
        done
      }
      # Write the request body for a comment to body.json: a heading, the plan if there is one, and a link.
      compose() {
        {
          printf '%s\n\n' "$1"
          # GitLab would run a line that starts with a slash as a quick action.
          test ! -e plan.md || sed 's|^/|\\/|' plan.md
          printf '\nCommit %s, [log](%s)\n' "$commit" "$CI_PIPELINE_URL"
        } | jq --raw-input --slurp '{body: .}' >body.json
      }

.terraform-scripts:
  # Turn the variables of a pipeline that was started by hand into flags.
  - &flags |
    set -f # the names of root modules and policies are not file patterns
    flags=
    if [ "$CI_PIPELINE_SOURCE" = web ]; then
      for name in $KILOLOCK_ONLY; do flags="$flags -only=$name"; done
      for name in $KILOLOCK_EXCLUDE; do flags="$flags -exclude=$name"; done
      for name in $KILOLOCK_IGNORE_POLICIES; do flags="$flags -ignore-policy=$name"; done
      if [ "$KILOLOCK_ACCEPT_DELETIONS" = true ]; then flags="$flags -accept-deletions"; fi
    fi
  # Plan, and set `result` to "changes" or "unchanged".
  - &plan |
    rm -f plan.md review.json
    status=0
    kl plan -recursive -changed -values -detailed-exitcode $flags -out .terraform/unchecked.json -summary plan.md || status=$?
    if [ -n "$flags" ]; then
      printf '\n**This run selects root modules, or overrides checks:**\n\n    %s\n' "$flags" >>plan.md
    fi
    case $status in
      0) result=unchanged ;;
      2) result=changes ;;
      *) exit 1 ;;
    esac
    # A failed plan can write its file, too. Only this name is uploaded, and can be applied.
    mv .terraform/unchecked.json review.json
    echo "$CI_JOB_ID" >.terraform/ci/review-number

terraform-plan:
  extends: .terraform-kl
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  needs: []
  cache: # only here: a branch can write to caches, so no review or apply may run code from one
    key: kilolock
    paths: [.terraform/uv/cache]
  script:
    # Plan the result of the merge. The branch alone would seem to undo the merges that it lacks.
    - git fetch origin "$CI_MERGE_REQUEST_TARGET_BRANCH_NAME"
    - git -c user.name=ci -c user.email=ci@localhost merge --no-edit FETCH_HEAD
    - *flags
    - *plan
  artifacts:
    expose_as: plan
    paths: [plan.md, review.json, .terraform/ci/]
    when: always # a failed plan has a summary, too

terraform-comment:
  extends: .terraform-api
  rules:
    # A merge train runs after the approval, so it must not replace the plan that was approved.
    - if: $CI_PIPELINE_SOURCE == "merge_request_event" && $CI_MERGE_REQUEST_EVENT_TYPE != "merge_train"
      when: always
  needs: [terraform-plan]
  resource_group: terraform-comment-$CI_MERGE_REQUEST_IID
  script:
    - request=projects/$CI_MERGE_REQUEST_PROJECT_ID/merge_requests/$CI_MERGE_REQUEST_IID
    - commit=${CI_MERGE_REQUEST_SOURCE_BRANCH_SHA:-$CI_COMMIT_SHA}
    - |
      if [ -e .terraform/ci/review-number ]; then
        compose "$MARKER<!-- review $(cat .terraform/ci/review-number) --><!-- commit $commit -->"
      else
        compose "$(printf '%s\n\n%s' "$MARKER" '**The plan job failed.** A merge would apply nothing.')"
      fi
    - find_plan_comment "$request"
    # The comment is what the merge approves, so check this as late as possible.
    - |
      api GET "$request" >request.json || give_up
      if [ "$(jq --arg commit "$commit" '.state == "opened" and .sha == $commit' request.json)" != true ]; then
        echo "The merge request is closed or has a newer commit, so this plan is not posted."
      elif [ -s comment.json ]; then
        api PUT "$request/notes/$(jq .id comment.json)" --data @body.json >/dev/null || give_up
      else
        api POST "$request/notes" --data @body.json >/dev/null || give_up
      fi

# This job finds the review that may be applied. Without one, nothing is applied.
terraform-find:
  extends: .terraform-api
  rules: &to-apply
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == "main"
    - if: $CI_PIPELINE_SOURCE == "web" && $CI_COMMIT_BRANCH == "main" && $KILOLOCK_REVIEW
  needs: []
  script:
    - project=projects/$CI_PROJECT_ID
    - touch .terraform/ci/was-to-apply
    # Find the merged request. A merge into another branch approves nothing, even if its commit reaches main later.
    - |
      review=$KILOLOCK_REVIEW number=
      if [ "$CI_PIPELINE_SOURCE" = push ]; then
        for pause in 0 5 15 40; do # GitLab marks the request as merged only after the push
          sleep $pause
          api GET "$project/repository/commits/$CI_COMMIT_SHA/merge_requests?per_page=100" >requests.json || give_up
          number=$(jq 'first(.[] | select(.state == "merged" and .target_branch == "main")).iid' requests.json)
          if [ -n "$number" ]; then break; fi
        done
        if [ -z "$number" ]; then
          echo "Nothing is applied, because this commit has no merge request that was merged into main."
          exit 0
        fi
        echo "$number" >.terraform/ci/merge-request
      fi
    # Read the review's number from its comment. Nobody has approved a comment that was written after the
    # merge. The comment of an earlier commit remains if the last commit's pipeline was cancelled, or has not finished.
    - |
      if [ -n "$number" ]; then
        api GET "$project/merge_requests/$number" >request.json || give_up
        find_plan_comment "$project/merge_requests/$number"
        review=$(jq -r --arg head "$(jq -r .sha request.json)" --argjson merged_at "$(jq .merged_at request.json)" '
          select(.updated_at < $merged_at)
          | .body | capture("\\A\(env.MARKER)<!-- review (?<number>[0-9]+) --><!-- commit \($head) -->").number' comment.json)
        if [ -z "$review" ]; then
          echo "Nothing is applied, because its merge request showed no successful plan of its last commit when it was merged."
          exit 0
        fi
      fi
    # Download the review.
    - |
      case $review in *[!0-9]*)
        echo "KILOLOCK_REVIEW must be a number. Start a pipeline without it to get one."
        exit 1
      esac
      if api GET "$project/jobs/$review/artifacts/review.json" --output download.json; then
        mv download.json .terraform/ci/approved.json
      else
        echo "Nothing is applied, because review $review cannot be downloaded. It may have expired, or its plan has failed."
      fi
  artifacts: &results
    paths: [.terraform/ci/]
    when: always

# It has no `needs`, so it waits for the earlier stages: a merge whose tests fail is not applied.
terraform-apply:
  extends: .terraform-kl
  stage: *apply-stage
  rules: *to-apply
  # when: manual # for a second approval
  dependencies: [terraform-find]
  # An apply that stops does not fail the pipeline, because a later merge may have done its work.
  # terraform-review fails if something is left.
  allow_failure:
    exit_codes: 1
  timeout: 3h # also the lifetime of the identity token
  environment: production
  resource_group: terraform
  variables:
    KILOLOCK_RULE: gitlab-apply
    RUNNER_SCRIPT_TIMEOUT: 170m # leaves time for after_script
    RUNNER_AFTER_SCRIPT_TIMEOUT: 9m
  script:
    - test -e .terraform/ci/approved.json || exit 0
    # A retry takes the newest commit instead of its own, so that it restores no old code. Before
    # GitLab 19.3, which added this variable, every job may be a retry.
    - |
      if [ "$CI_JOB_RETRY_COUNT" != 0 ]; then
        git fetch origin main
        git checkout --quiet --detach FETCH_HEAD
      fi
    - *flags
    - if [ "$CI_PIPELINE_SOURCE" = web ] && [ "$KILOLOCK_IGNORE_OTHER_STATES" = true ]; then flags="$flags -ignore-other-states"; fi
    - touch .terraform/ci/started
    # With exec, kl gets the signal that cancels a job. It must be the last command of its script.
    - exec kl apply -recursive -lock-timeout=10m $flags -summary .terraform/applied.md .terraform/ci/approved.json
  after_script:
    # This script cannot change the job's result. So if a person must act, as after a failed sign-in, it
    # leaves the file needs-attention, which fails terraform-review.
    - |
      mkdir -p .terraform/ci
      if [ "$CI_JOB_STATUS" = success ] && [ -e .terraform/ci/started ]; then
        touch .terraform/ci/applied
      elif [ "$CI_JOB_STATUS" != success ] && [ ! -e .terraform/ci/started ]; then
        touch .terraform/ci/needs-attention
      elif grep -qs '^### Apply: .*; more may have changed' .terraform/applied.md; then
        touch .terraform/ci/needs-attention # Terraform has failed; after a failed rollout, the next plan can be empty
      fi
    # A state that Terraform could not save would be deleted with the job's directory.
    - *home
    - *uv
    - |
      unfinished() { test -n "$(find "$1" -name errored.tfstate -o -path '*/kl/run-*/apply_id')"; }
      unfinished . || exit 0
      touch .terraform/ci/needs-attention
      for pause in 0 30 60 120; do
        unfinished . || break
        sleep $pause
        TF_HTTP_PASSWORD=$(kl token "$KL_STATE_URL" "$KILOLOCK_RULE") || continue # after_script has a new shell
        export TF_HTTP_PASSWORD
        kl plan -recursive -list -json | jq -r '.[] | .name, .directory' | while read -r root && read -r directory; do
          unfinished "./$directory" || continue
          case $root in
            *:*) kl recover -root="$root" ;; # a named [[root]] of .kl.toml
            *) kl -chdir="$directory" recover || kl recover -root="$root" ;;
          esac || true
        done || true
      done
      if unfinished .; then
        # Copy these files to private storage here. They have secrets, so never upload them as an artifact.
        find . -name errored.tfstate
        echo "The recovery failed. Before the next apply, release the locks, and import the created objects that the state lacks."
      else
        echo "The state was recovered. Before the next apply, run any kl unlock command that this log shows."
      fi
  artifacts: *results

# This job plans what is left on main.
terraform-review:
  extends: .terraform-kl
  stage: *apply-stage
  rules:
    - if: ($CI_PIPELINE_SOURCE == "push" || $CI_PIPELINE_SOURCE == "web") && $CI_COMMIT_BRANCH == "main"
      when: always
  needs:
    - { job: terraform-find, optional: true }
    - { job: terraform-apply, optional: true }
  script:
    - test ! -e .terraform/ci/applied || exit 0
    # Plan the newest commit. A plan of this pipeline's commit would undo later merges.
    - git fetch origin main
    - git checkout --quiet --detach FETCH_HEAD
    - *flags
    - *plan
    - echo $result >.terraform/ci/plan-result
    # Offer the plan.
    - |
      if [ $result = changes ]; then
        offer="To apply this plan, start a pipeline for main with the review $CI_JOB_ID in KILOLOCK_REVIEW"
        if [ "$CI_PIPELINE_SOURCE" = web ]; then
          printf '\n%s, and otherwise the same variables.\n' "$offer" | tee -a plan.md
        else
          echo "$offer." # terraform-result adds this to the plan
        fi
      fi
    # Fail if the apply has left work for a person.
    - |
      if [ -e .terraform/ci/needs-attention ]; then
        echo "terraform-apply has failed. Read its log before you apply anything."
        exit 1
      elif [ -e .terraform/ci/was-to-apply ] && [ $result = changes ]; then
        echo "Changes are left on main."
        exit 1
      fi
  artifacts:
    paths: [plan.md, review.json, .terraform/ci/]
    when: always

terraform-result:
  extends: .terraform-api
  stage: *apply-stage
  rules:
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == "main"
      when: always
  needs: [terraform-find, terraform-apply, terraform-review]
  allow_failure: true
  script:
    - test -e .terraform/ci/merge-request || exit 0
    - commit=$CI_COMMIT_SHA
    - plan=$(cat .terraform/ci/plan-result 2>/dev/null || true)
    - |
      outcome="**Not fully applied.** The log has the reason."
      if [ -e .terraform/ci/needs-attention ]; then
        outcome="**The apply job failed. Read its log before you apply anything.**"
      elif [ -e .terraform/ci/applied ] || [ "$plan" = unchanged ]; then
        outcome="**Applied.**"
      fi
    - |
      if [ -e .terraform/ci/applied ]; then
        next=
        rm -f plan.md
      elif [ "$plan" = unchanged ]; then
        next="This pipeline did not finish an apply, but a new plan finds nothing to do on main."
        rm -f plan.md
      elif [ "$plan" = changes ]; then
        next="These changes on main are not applied. To apply them, start a pipeline for main with the review $(cat .terraform/ci/review-number) in \`KILOLOCK_REVIEW\`."
      else
        next="The plan of main has failed. Merge a fix, or start a pipeline for a new plan, which can exclude a broken root module, or ignore a policy."
      fi
    - compose "$outcome $next"
    - api POST "projects/$CI_PROJECT_ID/merge_requests/$(cat .terraform/ci/merge-request)/notes" --data @body.json >/dev/null || give_up

terraform-refresh:
  extends: .terraform-kl
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule" && $CI_COMMIT_BRANCH == "main"
  needs: []
  resource_group: terraform
  variables:
    KILOLOCK_RULE: gitlab-nightly
  script:
    # If the root modules need different credentials, repeat this job for each cloud account, with -only.
    # To also find the AWS objects that no state manages, add -unmanaged.
    - exec kl refresh -recursive -lock-timeout=10m

# This job fails while main is not applied.
terraform-verify:
  extends: terraform-refresh
  needs: [terraform-refresh]
  script:
    # To leave out a root module that always has changes, add -exclude=NAME.
    - exec kl plan -recursive -changed -verify -detailed-exitcode -lock-timeout=10m

# Until a plan has confirmed the provider settings, each merge request refreshes every object. Its
# own token cannot store that.
terraform-confirm:
  extends: terraform-verify
  script:
    - exec kl plan -recursive -changed -refresh -lock-timeout=10m

terraform-check:
  extends: terraform-verify
  script:
    - exec kl check
