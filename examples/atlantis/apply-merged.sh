#!/usr/bin/env bash
# After a merge, write the outputs of the default branch. Nobody reviews this job's plan, so it never
# changes a resource: it lists such changes, and exits with status 2.
#
# Run it in a root module of a full clone, as after-merge.sh does. Its arguments, such as -var-file,
# go to kl. It needs jq. For OpenTofu, set KL_IAC_BIN=tofu.
set -euo pipefail

if [ "$(git rev-parse --is-shallow-repository)" != false ]; then
    echo 'This needs a git checkout with its full history, and no shallow clone.' >&2
    exit 1
fi
# With an actor for each commit, a late job spares the work of a newer one, too.
KL_ACTOR=merge-$(git rev-parse --short=12 HEAD)
export KL_ACTOR
# As in repos.yaml.
if [ -f env/default.tfvars ]; then
    set -- -var-file=env/default.tfvars "$@"
fi

scope=(-changed -skip-reverts -allow-removed)
scratch=${TMPDIR:-/tmp}/kl-merge-$$-$RANDOM
mkdir -m 700 "$scratch"
trap 'rm -rf "$scratch"' EXIT

# A cancelled job signals only this shell. Terraform needs the signal, and time to release its lock.
run_kl() {
    kl "$@" &
    trap 'kill -TERM $!; wait; exit 1' INT TERM
    wait $!
}

plan() {
    run_kl plan "${scope[@]}" -refresh=false -input=false -lock-timeout=10m "$@"
}

fail_with_log() {
    cat "$scratch/log" >&2
    exit 1
}

# The result is empty only if the plan changes no resource. A full plan also updates a deployer's tag
# on every object, so updates of only default tags are listed only if nothing else changes.
list_changes() {
    "${KL_IAC_BIN:-terraform}" show -json "$scratch/plan" | jq -r '
        def untagged: del(.tags_all, .terraform_labels, .effective_labels);
        def is_retag: .before != .after and (.before | untagged) == (.after | untagged);
        [
            .resource_changes[]?
            | select(.mode == "managed")
            | .actions = [
                (select(.previous_address) | "move"),
                (select(.change.importing) | "import"),
                (.change.actions[] | select(. != "no-op"))
              ]
            | select(.actions != [])
        ] as $resources
        | [$resources[] | select(.actions != ["update"] or (.change | is_retag | not))] as $edits
        | [
            .output_changes // {}
            | to_entries[]
            | {address: "output.\(.key)", actions: .value.actions}
            | select(.actions != ["no-op"])
        ] as $outputs
        | if $resources == [] or $edits != [] then $edits
          elif $outputs != [] then $outputs
          else $resources end
        | .[]
        | "  \(.address): \(.actions | join(", "))"'
}

# The value of a -var may be a secret, so the printed command takes it from the environment.
print_variable() {
    local name=${1%%=*}
    printf " -var=%s=\"\${TF_VAR_%s?}\"" "$name" "${name//-/_}"
}

print_arguments() {
    while [ $# -gt 0 ]; do
        case $1 in
            -var | --var) shift; print_variable "$1" ;;
            -var=* | --var=*) print_variable "${1#*=}" ;;
            *) printf ' %q' "$1" ;;
        esac
        shift
    done
}

# The first plan is not saved, because -out refuses a plan that has only reverts of open pull requests.
status=0
plan "$@" -detailed-exitcode >"$scratch/log" 2>"$scratch/notices" || status=$?
# This job applies no empty plan, so that stop does not concern it.
sed '/^kl: kl apply would stop: nothing is left to apply/d' "$scratch/notices" >&2
if [ $status = 0 ]; then
    echo 'The default branch has nothing to apply, apart from what kl has named as left out.'
    exit 0
elif [ $status != 2 ]; then
    fail_with_log
fi

# The first plan has shown any error of the configuration. This one's text may have the values of -var.
plan "$@" -out="$scratch/plan" >/dev/null 2>"$scratch/log" || fail_with_log
changes=$(list_changes)
if [ -n "$changes" ]; then
    cat >&2 <<END
The default branch would change resources, so nothing was applied. Its changes include:
$changes
If an object was only renamed or imported, use kl state mv or kl state rm instead of deleting it.
To review and apply the changes, run: kl apply ${scope[*]}$(print_arguments "$@")
END
    exit 2
fi
run_kl apply -lock-timeout=10m "$@" "$scratch/plan"
