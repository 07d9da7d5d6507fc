# Copy to terraform.gitlab-ci.yml, and include that file in .gitlab-ci.yml.
# docs/ci.md has the rules for the server.
.kl:
  image: $KILOLOCK_IMAGE # has kl, terraform and git
  variables:
    KL_STATE_URL: https://kilolock.example.com
    TF_HTTP_USERNAME: ci
    TF_INPUT: "0"
    GIT_DEPTH: "0" # kl compares the checkout with the commits of earlier applies
    RULE: gitlab-plan
  id_tokens:
    KL_ID_TOKEN:
      aud: https://kilolock.example.com
  before_script:
    - TF_HTTP_PASSWORD=$(kl token "$KL_STATE_URL" "$RULE")
    - export TF_HTTP_PASSWORD

# With exec, kl gets the signal that cancels a job. It must be the last command of its script.
plan:
  extends: .kl
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  script:
    - exec kl plan -recursive -changed -out review.json -summary plan.md
  artifacts:
    expose_as: plan
    paths: [plan.md]
    when: always # the summary names the root modules that failed

# Rules cannot read a job's result, so this job writes a child pipeline with .apply or .unchanged.
review:
  extends: .kl
  rules: &merge
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == "main"
  resource_group: terraform # wait for a running apply
  script:
    - status=0
    - kl plan -recursive -changed -detailed-exitcode -out review.json -summary plan.md || status=$?
    - case $status in 0) job=unchanged ;; 2) job=apply ;; *) exit 1 ;; esac
    - 'echo "{include: terraform.gitlab-ci.yml, $job: {extends: .$job}}" >child.yml'
  artifacts:
    paths: [plan.md, review.json, child.yml]
    when: always

deploy:
  rules: *merge
  needs: [review]
  variables:
    PARENT_PIPELINE_ID: $CI_PIPELINE_ID
  trigger:
    include:
      - artifact: child.yml
        job: review
    strategy: depend

.unchanged: # a pipeline needs at least one job
  image: $KILOLOCK_IMAGE
  script:
    - echo No changes.

.apply:
  extends: .kl
  when: manual
  allow_failure: false
  environment: production
  resource_group: terraform
  needs:
    - pipeline: $PARENT_PIPELINE_ID
      job: review
  variables:
    RULE: gitlab-apply
  script:
    - git fetch origin main
    - git diff --stat --exit-code HEAD FETCH_HEAD # an outdated job would undo later merges
    - exec kl apply -recursive -lock-timeout=10m review.json

refresh:
  extends: .kl
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  resource_group: terraform
  variables:
    RULE: gitlab-nightly
  script:
    - exec kl refresh -recursive -lock-timeout=10m

verify:
  extends: refresh
  needs: [refresh]
  script:
    - exec kl plan -recursive -changed -verify -lock-timeout=10m
