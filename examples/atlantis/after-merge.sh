#!/usr/bin/env bash
# Run apply-merged.sh, which must be beside this file, in each root module below the current
# directory. A failure in one root module does not spare the others their check.
#
# The arguments select root modules, as in -exclude=legacy. With NIGHTLY=true, a plan first renews
# the cached results of each root module.
set -euo pipefail

scripts=$(cd "$(dirname "$0")" && pwd)
top=$PWD
notices=$(mktemp)
trap 'rm -f "$notices"' EXIT

# A cancelled job signals only this shell. Terraform needs the signal, and time to release its lock.
run() {
    "$@" </dev/null &
    trap 'kill -TERM $!; wait; exit 1' INT TERM
    wait $!
}

renew_cached_results() {
    # As in repos.yaml.
    if [ -f env/default.tfvars ]; then
        set -- -var-file=env/default.tfvars
    fi
    # The work of open pull requests is left out, because undoing it could violate a policy or
    # prevent_destroy, and so fail the plan.
    local status=0
    run kl plan -changed -refresh -skip-reverts -allow-removed -input=false -lock-timeout=10m "$@" \
        2>"$notices" || status=$?
    # Nobody applies this plan, and apply-merged.sh names any stop that matters.
    sed '/^kl: kl apply would stop: /d' "$notices" >&2
    return $status
}

directories=$(kl plan -recursive -list -json "$@" | jq -r '.[].directory')
failed=
while read -r directory; do
    echo "=== $directory"
    cd "$top/$directory"
    status=0
    if [ "${NIGHTLY:-}" = true ]; then
        renew_cached_results || status=1
    fi
    run "$scripts/apply-merged.sh" || status=1
    [ $status = 0 ] || failed+=" $directory"
done <<<"$directories"

if [ -n "$failed" ]; then
    echo "These root modules need a person; see their sections above:$failed" >&2
    exit 1
fi
