#!/usr/bin/env bash
# Apply the default branch after a merge, and spare the pull requests that are applied but not merged.
# Run it in an initialized root module of a full clone. Its arguments, such as -var-file, go to kl.
set -u

if [ "$(git rev-parse --is-shallow-repository)" != false ]; then
    echo 'This needs a git checkout with its full history, and no shallow clone.' >&2
    exit 1
fi
# With an actor for each commit, a late job spares the work of a newer one, too.
KL_ACTOR=merge-$(git rev-parse --short=12 HEAD)
export KL_ACTOR
# As in repos.yaml.
[ ! -f env/default.tfvars ] || set -- -var-file=env/default.tfvars "$@"

notices=$(mktemp)
trap 'rm -f "$notices"' EXIT
apply() {
    # The expected stop below must not be announced as a failure.
    KL_WEBHOOK='' kl apply -changed -skip-reverts -allow-removed -auto-approve -input=false -lock-timeout=10m "$@" 2>"$notices" &
    # A cancelled job signals only this shell. Terraform must get the signal, and time to save the state.
    trap 'kill -TERM $!; wait; cat "$notices" >&2; exit 1' INT TERM
    wait $!
    status=$?
    trap - INT TERM
}

# A pull request that applies at the same time can lock the plan's objects, or make it incomplete or stale.
met_another_apply() {
    local errors='Error acquiring the state lock|Saved plan is stale'
    local lines='^kl: (another run is changing|since the plan,|.* in a run that ended after this one began)'
    if grep 'Error: ' "$notices" | grep -qvE "$errors"; then
        return 1 # a failed apply is never repeated
    fi
    grep -qE "$errors|$lines" "$notices"
}

apply "$@"
while met_another_apply; do
    cat "$notices" >&2
    [ $SECONDS -lt 1800 ] || exit 1
    sleep 15
    apply "$@"
done

only_reverts='^kl: invalid_request: nothing is left to apply without the reverts'
if [ $status = 1 ] && grep -q "$only_reverts" "$notices"; then
    echo 'The default branch is applied, except where it would undo this unmerged work:'
    grep -E '^kl: (left out:|only if|and then|warning:)' "$notices"
    sed -n 's/^kl: left for after the apply: \([^;]*\).*/Not updated until that work is merged: \1/p' "$notices"
    exit 0
fi
cat "$notices" >&2
exit $status
