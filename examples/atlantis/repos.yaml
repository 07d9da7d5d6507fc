# The server's --repo-config. See docs/plan-and-apply/atlantis.md for its other settings.
repos:
  - id: /.*/
    repo_locks: {mode: disabled}
    workflow: kilolock
workflows:
  kilolock:
    plan:
      steps:
        - &check
          run: |
            refuse() { echo "$1"; exit 1; }
            [ "$(git rev-parse --is-shallow-repository)" = false ] || refuse "This clone is shallow. Set --checkout-strategy=merge and --checkout-depth=0."
            [ -z "$COMMENT_ARGS" ] || refuse "A comment's arguments are not passed on. Put them into the kl commands of repos.yaml."
            [ "$WORKSPACE" = default ] || refuse "The http backend has no workspaces. Remove the project's workspace, or -w."
        - &actor {env: {name: KL_ACTOR, command: 'echo "$USER_NAME"'}}
        # Atlantis installs each version under a name such as terraform1.9.8, unless the plain binary has it.
        - &binary {env: {name: KL_IAC_BIN, command: 'command -v "$ATLANTIS_TERRAFORM_DISTRIBUTION$ATLANTIS_TERRAFORM_VERSION" || echo "$ATLANTIS_TERRAFORM_DISTRIBUTION"'}}
        # Atlantis's own plan step loads this file.
        - &variables {env: {name: VAR_FILE, command: '[ ! -f env/default.tfvars ] || echo -var-file=env/default.tfvars'}}
        # A drift check has no pull request, and so a number below 1. Only a full plan reads every object.
        - {env: {name: SCOPE, command: '[ "$PULL_NUM" -lt 1 ] || echo -changed -skip-reverts -allow-removed'}}
        - init
        - run:
            command: kl plan $SCOPE -input=false -no-color -lock-timeout=10m $VAR_FILE -out="$PLANFILE" 2>&1
            output: strip_refreshing
    apply:
      steps:
        - *check
        - run: |
            if [ "$PULL_NUM" -lt 1 ]; then
              echo "An apply needs a pull request, because a full plan could undo the open ones. To repair drift, run kl apply -target=ADDRESS on the default branch."
              exit 1
            fi
        - *actor
        - *binary
        - *variables
        - run: kl apply -no-color -lock-timeout=10m $VAR_FILE "$PLANFILE" 2>&1 && rm "$PLANFILE"
