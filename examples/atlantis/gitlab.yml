# Copy to after-merge.gitlab-ci.yml, include that file in .gitlab-ci.yml, and add a nightly schedule
# for main. Copy both scripts of this directory to .ci/.
# docs/plan-and-apply/atlantis.md has the rule for the server.

terraform-after-merge:
  image:
    name: $KILOLOCK_IMAGE # has uv, Python 3.11 or later, Atlantis's terraform, bash, git and jq
    entrypoint: [""]
  stage: deploy
  needs: []
  rules:
    - if: ($CI_PIPELINE_SOURCE == "push" || $CI_PIPELINE_SOURCE == "schedule" || $CI_PIPELINE_SOURCE == "web") && $CI_COMMIT_BRANCH == "main"
  resource_group: terraform-after-merge
  variables:
    KL_STATE_URL: https://kilolock.example.com
    TF_HTTP_USERNAME: ci
    GIT_DEPTH: "0" # kl compares the checkout with the commits of earlier applies
    # The checkout belongs to root, so git would refuse it in an image with another user.
    GIT_CONFIG_COUNT: "1"
    GIT_CONFIG_KEY_0: safe.directory
    GIT_CONFIG_VALUE_0: $CI_PROJECT_DIR
  id_tokens:
    KL_ID_TOKEN:
      aud: https://kilolock.example.com
  before_script:
    - test -w "$HOME" || export HOME="$(mktemp -d)"
    - export UV_TOOL_BIN_DIR="$HOME/.local/bin" PATH="$HOME/.local/bin:$PATH"
    - uv tool install "${KILOLOCK_PACKAGE:?see docs/plan-and-apply/ci.md}" --constraints "${KILOLOCK_CONSTRAINTS:-$(dirname "$KILOLOCK_PACKAGE")/constraints.txt}"
    - TF_HTTP_PASSWORD=$(kl token "$KL_STATE_URL" gitlab-after-merge)
    - export TF_HTTP_PASSWORD
    # Sign in to your cloud here, with a read-only role.
  script:
    # A manual run is a nightly one, too.
    - test "$CI_PIPELINE_SOURCE" = push || export NIGHTLY=true
    # With exec, the script gets the signal that cancels a job.
    - exec .ci/after-merge.sh
