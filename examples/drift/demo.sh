#!/usr/bin/env bash
# Find out what changed outside of Terraform: with curl and jq, and with one SELECT. See `make drift-demo`.
set -euo pipefail

# shellcheck source=examples/server.sh
. "$(dirname "$0")/../server.sh"
three=$examples/drift/three.tfstate

say "Start a server, and store a state of three resources."
start_server
kl state push "$three" -state drift-demo

say "One resource changes outside Terraform. Import the refreshed state."
# These resources exist only in this file, so no provider can read them. This stores what
# `kl refresh` would have found.
sed 's/"serial": 1,/"serial": 2,/; s/web:3\.1/web:3.2/' "$three" >"$work/found.tfstate"
kl state push "$work/found.tfstate" -state drift-demo -source refresh

if command -v curl >/dev/null && command -v jq >/dev/null; then
    say "Without Kilolock: keep a copy of the state, fetch the new one, compare all values."
    time curl --silent --fail "$states/drift-demo" | jq --raw-output --slurpfile before "$three" '
        def values: [
            .resources[] | "\(.type).\(.name)" as $address | .instances[].attributes
            | paths(scalars) as $path
            | {key: "\($address)\t\($path | map(tostring) | join("."))", value: getpath($path)}
        ] | from_entries;
        ($before[0] | values) as $old | values as $new
        | $old + $new | keys[] | select($old[.] != $new[.])'
fi

say "With Kilolock: one SELECT."
time kl query "select address, jsonb_path_query_array(changes, '\$[*].path') as changed
    from current_resource_drift where state_name = 'drift-demo'"

say "The same, without SQL."
kl drift drift-demo

say "A security group has a rule resource for port 443. Port 22 is then opened by hand."
network=$examples/drift/network.tfstate
rule() { echo "{\"protocol\": \"tcp\", \"from_port\": $1, \"to_port\": $1, \"cidr_blocks\": [\"0.0.0.0/0\"]}"; }
kl state push "$network" -state network
sed "s|\"serial\": 1,|\"serial\": 2,|; s|\"ingress\": \[\]|\"ingress\": [$(rule 22), $(rule 443)]|" \
    "$network" >"$work/found.tfstate"
kl state push "$work/found.tfstate" -state network -source refresh
kl drift network

say "An unrelated apply stores the open port. No plan shows it, but it stays listed."
sed 's/"serial": 2,/"serial": 3,/; s/"HTTPS"/"HTTPS for the shop"/' "$work/found.tfstate" \
    >"$work/applied.tfstate"
kl state push "$work/applied.tfstate" -state network -source apply
kl drift network
