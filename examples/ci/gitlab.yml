# Copy to .gitlab-ci.yml, and add a pipeline schedule. docs/ci.md has the rules for the server.
variables:
  KL_STATE_URL: https://kilolock.example.com
  TF_HTTP_USERNAME: ci
  TF_INPUT: "0"
  GIT_DEPTH: "0" # kl compares the checkout with the commits of earlier applies

default:
  image: $KILOLOCK_IMAGE # has kl, terraform and git
  id_tokens:
    KL_ID_TOKEN:
      aud: https://kilolock.example.com
  before_script:
    - TF_HTTP_PASSWORD=$(kl token "$KL_STATE_URL" "$RULE")
    - export TF_HTTP_PASSWORD

# With exec, kl gets the signal that cancels a job. It must be the last command of its script.
plan:
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  variables:
    RULE: gitlab-plan
  script:
    - exec kl plan -recursive -changed -summary plan.md
  artifacts:
    expose_as: plan
    paths: [plan.md]
    when: always # the summary names the root modules that failed

apply:
  rules:
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == "main"
  resource_group: terraform
  variables:
    RULE: gitlab-main
  script:
    - git fetch origin main
    - git diff --stat --exit-code HEAD FETCH_HEAD # an outdated job would undo later merges
    - exec kl apply -recursive -changed -allow-removed -auto-approve -lock-timeout=10m

nightly:
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  resource_group: terraform
  variables:
    RULE: gitlab-main
  script:
    - kl refresh -recursive -lock-timeout=10m
    - exec kl plan -recursive -changed -verify -lock-timeout=10m
