# Copy to terraform.gitlab-ci.yml, and include that file in .gitlab-ci.yml.
# docs/plan-and-apply/ci.md has the rules for the server.
# Your other jobs must run in merge request pipelines, too: docs/plan-and-apply/ci.md has the workflow rules.

# Two stages of your pipeline, in this order. GitLab has these two by default.
.terraform-stages:
  plan: &plan-stage test
  apply: &apply-stage deploy

# These count only in a pipeline that was started by hand.
variables:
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

# The apply runs in a child pipeline, which cannot see the defaults of .gitlab-ci.yml. So no job
# inherits them, and all jobs get their runners from here.
.terraform-runner:
  # tags: [terraform] # if your runners need tags
  image:
    name: $KILOLOCK_IMAGE # has uv, Python 3.11 or later, terraform, git, curl and jq
    entrypoint: [""]
  inherit:
    default: false
  stage: *plan-stage
  needs: []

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

# With exec, kl gets the signal that cancels a job. It must be the last command of its script.
terraform-plan:
  extends: .terraform-kl
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  cache: # only here: a branch can write to caches, so no review or apply may run code from one
    key: kilolock
    paths: [.terraform/uv/cache]
  script:
    # Plan the result of the merge. The branch alone would seem to undo the merges that it lacks.
    - git fetch origin "$CI_MERGE_REQUEST_TARGET_BRANCH_NAME"
    - git -c user.name=ci -c user.email=ci@localhost merge --no-edit FETCH_HEAD
    - exec kl plan -recursive -changed -values -out review.json -summary plan.md
  artifacts:
    expose_as: plan
    paths: [plan.md]
    when: always # a failed plan has a summary, too

# This job checks out no code. Limit KILOLOCK_COMMENT_TOKEN to its environment.
terraform-comment:
  extends: .terraform-runner
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
      when: always
  needs: [terraform-plan]
  allow_failure: true
  resource_group: terraform-comment-$CI_MERGE_REQUEST_IID
  environment:
    name: terraform-comment
    action: prepare
  variables:
    GIT_STRATEGY: empty # needs GitLab Runner 17.3
    MARKER: <!-- kilolock plan -->
  script:
    - |
      api() {
        method=$1 path=$2
        shift 2
        curl --fail --silent --show-error --max-time 60 --header "Authorization: Bearer $KILOLOCK_COMMENT_TOKEN" \
          --header "Content-Type: application/json" --request "$method" "$CI_API_V4_URL/$path" "$@"
      }
      give_up() {
        echo "Cannot post the summary, which needs KILOLOCK_COMMENT_TOKEN with the scope api. Read the artifact plan.md."
        exit 0
      }
      request=projects/$CI_MERGE_REQUEST_PROJECT_ID/merge_requests/$CI_MERGE_REQUEST_IID
      commit=${CI_MERGE_REQUEST_SOURCE_BRANCH_SHA:-$CI_COMMIT_SHA}
      user=$(api GET user) || give_up
      api GET "$request" >request.json || give_up
      if [ "$(jq -r .sha request.json)" != "$commit" ]; then
        echo "The merge request has a newer commit, so this summary is not posted."
        exit 0
      fi
      {
        printf '%s\n\n' "$MARKER"
        # GitLab would run a line that starts with a slash as a quick action.
        sed 's|^/|\\/|' plan.md || echo '**The plan job failed.**'
        printf '\nCommit %s, [log](%s)\n' "$commit" "$CI_PIPELINE_URL"
      } | jq --raw-input --slurp '{body: .}' >comment.json

      for page in $(seq 100); do
        api GET "$request/notes?sort=asc&per_page=100&page=$page" >page.json || give_up
        id=$(jq --argjson user "$user" 'first(.[] | select(.author.id == $user.id and (.body | startswith(env.MARKER))) | .id)' page.json)
        if [ -n "$id" ] || [ "$(jq length page.json)" -lt 100 ]; then break; fi
      done
      if [ -n "$id" ]; then
        api PUT "$request/notes/$id" --data @comment.json >/dev/null || give_up
      else
        api POST "$request/notes" --data @comment.json >/dev/null || give_up
      fi

# Rules cannot read a job's result, so this job writes a child pipeline that has the apply only if
# there are changes.
terraform-review:
  extends: .terraform-kl
  rules: &merge
    - if: ($CI_PIPELINE_SOURCE == "push" || $CI_PIPELINE_SOURCE == "web") && $CI_COMMIT_BRANCH == "main"
  resource_group: terraform # wait for a running apply
  variables:
    APPLY_STAGE: *apply-stage
  script:
    - |
      set -f # the names of root modules and policies are not file patterns
      selection= overrides= apply_overrides=
      if [ "$CI_PIPELINE_SOURCE" = web ]; then
        # The review file passes the selection to the apply.
        for name in $KILOLOCK_ONLY; do selection="$selection -only=$name"; done
        for name in $KILOLOCK_EXCLUDE; do selection="$selection -exclude=$name"; done
        if [ "$KILOLOCK_ACCEPT_DELETIONS" = true ]; then overrides=-accept-deletions; fi
        for name in $KILOLOCK_IGNORE_POLICIES; do overrides="$overrides -ignore-policy=$name"; done
        apply_overrides=$overrides
        if [ "$KILOLOCK_IGNORE_OTHER_STATES" = true ]; then apply_overrides="$overrides -ignore-other-states"; fi
      fi
      status=0
      kl plan -recursive -changed -values -detailed-exitcode $selection $overrides -out review.json -summary plan.md || status=$?
      if [ -n "$selection" ]; then
        printf '\n**This run covers only some root modules:**\n\n    %s\n' "$selection" >>plan.md
      fi
      if [ -n "$apply_overrides" ]; then
        printf '\n**This run overrides checks:**\n\n    %s\n' "$apply_overrides" >>plan.md
      fi
      case $status in 0) job=terraform-unchanged ;; 2) job=terraform-apply ;; *) exit 1 ;; esac
      jq --null-input --arg job $job --arg overrides " $apply_overrides" '{
        "include": "terraform.gitlab-ci.yml",
        stages: [env.CI_JOB_STAGE, env.APPLY_STAGE],
        ($job): {extends: ".\($job)", variables: {KILOLOCK_OVERRIDES: $overrides}}
      }' >child.yml
  artifacts:
    paths: [plan.md, review.json, child.yml]
    when: always

# It waits for the earlier stages, so a merge whose tests fail cannot be applied.
terraform-deploy:
  stage: *apply-stage
  rules: *merge
  inherit:
    default: false
  variables:
    PARENT_PIPELINE_ID: $CI_PIPELINE_ID
    GIT_DEPTH: "0" # in the child, a global value would override the job's
  trigger:
    include:
      - artifact: child.yml
        job: terraform-review
    strategy: depend
    forward:
      pipeline_variables: true # the apply gets the same variables as the plan

.terraform-unchanged: # a pipeline needs at least one job
  extends: .terraform-runner
  script:
    - echo No changes.

.terraform-apply:
  extends: .terraform-kl
  stage: *apply-stage
  when: manual
  allow_failure: false
  timeout: 3h # also the lifetime of the identity token
  environment: production
  resource_group: terraform
  needs:
    - pipeline: $PARENT_PIPELINE_ID
      job: terraform-review
  variables:
    KILOLOCK_RULE: gitlab-apply
    RUNNER_SCRIPT_TIMEOUT: 170m # leaves time for after_script
    RUNNER_AFTER_SCRIPT_TIMEOUT: 9m
    # Any later commit outdates the approval, except in these paths. List only files that Terraform does not read.
    KILOLOCK_HARMLESS: ":!*.md :!LICENSE"
  script:
    - |
      set -f # git expands the patterns
      git fetch origin main
      if ! git diff --stat --exit-code HEAD FETCH_HEAD -- $KILOLOCK_HARMLESS; then
        echo "This approval is outdated, because main has changed since the plan. Approve the newer pipeline, or start one by hand."
        exit 1
      fi
    - exec kl apply -recursive -lock-timeout=10m $KILOLOCK_OVERRIDES review.json
  # A state that Terraform could not save would be deleted with the job's directory.
  after_script:
    - *home
    - *uv
    - |
      if [ "$CI_JOB_STATUS" = failed ] && jq --exit-status 'any(.roots[]; .waiting)' review.json >/dev/null; then
        echo "Some root modules were waiting for this apply. Start their second review: $CI_PROJECT_URL/-/pipelines/new?ref=main"
      fi
    - |
      unfinished() { test -n "$(find "$1" -name errored.tfstate -o -path '*/kl/run-*/apply_id')"; }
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
        exit 1
      fi

terraform-refresh:
  extends: .terraform-kl
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule" && $CI_COMMIT_BRANCH == "main"
  resource_group: terraform
  variables:
    KILOLOCK_RULE: gitlab-nightly
  script:
    # If the root modules need different credentials, repeat this job for each cloud account, with -only.
    # To also find the AWS objects that no state manages, add -unmanaged.
    - exec kl refresh -recursive -lock-timeout=10m

terraform-verify:
  extends: terraform-refresh
  needs: [terraform-refresh]
  script:
    - exec kl plan -recursive -changed -verify -lock-timeout=10m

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
