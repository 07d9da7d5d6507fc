# Shared by the demos: a server with an empty database, which stops when the demo ends. $work is a
# temporary directory. The demos need only POSIX tools and Bash 3.2, which macOS has.
# shellcheck shell=bash

examples=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
work=${TMPDIR:-/tmp}/kl-demo.$$.$RANDOM
mkdir -m 700 "$work" || exit
export KL_DATA_DIR=$work/data TIMEFORMAT='(%R s)'
server=

# Start kld, and set $states to the base URL of its states.
start_server() {
    : >"$work/log"
    set -m # Ctrl-C must not reach the server: running applies still have to save
    kld serve --listen 127.0.0.1:0 >>"$work/log" 2>"$work/requests" &
    server=$!
    set +m
    wait_for "$server" grep -q 'listening on' "$work/log" || { cat "$work/requests" && exit 1; }
    grep '^Downloading' "$work/requests" || true # PostgreSQL, on a machine without one
    states=$(sed -n 's/.*listening on //p' "$work/log")/v1/states
}
finish() { true; } # a demo can redefine this cleanup hook, which gets the exit code
stop() {
    local code=$?
    trap '' INT TERM # a second Ctrl-C must not leave the server behind
    finish $code
    if [ -n "$server" ]; then kill "$server" && wait "$server" || true; fi
    rm -rf "$work"
}
trap stop EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

say() { printf '\n== %s\n' "$*"; }
show() {
    printf '$ %s\n' "$*"
    "$@"
}
# Wait until a command succeeds, as long as a process lives.
wait_for() {
    until "${@:2}"; do
        kill -0 "$1" || return
        sleep 0.1 2>/dev/null || sleep 1 # POSIX requires only whole seconds
    done
}

# Run Terraform, OpenTofu, or the Terraform that `make setup` installs.
terraform() { command "$KL_IAC_BIN" "$@"; }
find_terraform() {
    export CHECKPOINT_DISABLE=1 TF_IN_AUTOMATION=1 TF_CLI_ARGS=-no-color KL_IAC_BIN
    for KL_IAC_BIN in "${KL_IAC_BIN:-terraform}" tofu "$examples/../.venv/terraform/bin/terraform"; do
        if terraform version >/dev/null 2>&1; then return; fi
    done
    return 1
}
