#!/usr/bin/env bash
# Ann, Bob, Carol and the billing team work on one large state. See `make big-demo`.
#
#     demo.sh [SERVICES] [RESOURCES]    how many files (8 or more), and how many resources in each
set -euo pipefail
services=${1:-100} resources=${2:-50}

# shellcheck source=examples/server.sh
. "$(dirname "$0")/../server.sh"
find_terraform || { echo "This demo needs terraform or tofu. Neither is installed." >&2 && exit 1; }
command -v git >/dev/null || { echo "This demo needs git." >&2 && exit 1; }
start_server
unset KL_DATA_DIR # kl finds the server by the backend block, as in every root module

# Run a command in a user's checkout. Print only the main lines of a plan or an apply.
exec 3>&1
as() (
    printf '%s$ %s\n' "$1" "${*:2}" >&3
    cd "$work/$1"
    export KL_ACTOR=$1
    case $3 in
        plan | apply) "${@:2}" 2>&1 | sed -n \
            '/^Lock Info/,$d; /^Plan/p; /^No changes/p; /^Apply complete/p; /^kl/p; /^Error: /,$p' ;;
        init) "${@:2}" >/dev/null ;;
        *) "${@:2}" ;;
    esac
)
add() { printf '\nresource "terraform_data" "%s" {%s}\n' "$2" "${3:-}" >>"$work/$1"; }
commit() {
    git -C "$work/$1" add -A
    git -C "$work/$1" -c "user.name=$1" -c "user.email=$1@example.com" commit -qm "$2"
}
is_waiting() { (cd "$work/bob" && kl status) | grep waiting >/dev/null; }

# Ctrl-C can come at any time. Let running applies save first.
ann='' carol=''
finish() {
    if [ "$1" = 1 ]; then cat "$work"/*.log || true; fi
    touch "$work/migrated"
    for job in $ann $carol; do wait "$job" || true; done
}

say "One state with $((services * resources)) resources, in a file for each of $services services."
python "$examples/big-state/generate.py" "$work/ann" "$states/prod" "$services" "$resources"
as ann terraform init
as ann kl state push applied.tfstate
as ann kl plan -changed
cp -R "$work/ann" "$work/bob"

say "Ann adds a migration to one file. Terraform plans all of them."
add ann/service_007.tf migration '
  provisioner "local-exec" {
    command = "touch ../migrating; until [ -e ../migrated ]; do sleep 1; done"
  }
'
cp -R "$work/ann" "$work/carol"
tail -n 5 "$work/ann/service_007.tf"
time as ann terraform plan

say "With Kilolock, Terraform plans only the changed blocks and their dependencies."
time as ann kl plan -changed

say "Ann applies it. The migration takes a while."
as ann kl apply -changed -auto-approve >"$work/ann.log" &
ann=$!
wait_for "$ann" [ -e "$work/migrating" ]

say "Meanwhile, Bob applies an unrelated change."
add bob/service_004.tf cache
as bob kl apply -changed -auto-approve

say "Carol applies the whole file that Ann changed. She has to wait. (Terraform signs all locks as $(id -un)@$(uname -n).)"
add carol/service_007.tf queue
as carol kl apply -f service_007.tf -auto-approve -lock-timeout=10m >"$work/carol.log" &
carol=$!
wait_for "$carol" is_waiting
as bob kl status

say "Plain Terraform respects Ann's lock, too."
as bob terraform plan || true

say "The migration is done. Ann's apply finishes, and Carol's continues."
echo "Bob's cache is not in Carol's files yet. It stays as it is."
touch "$work/migrated"
wait "$ann"
sed 's/^/ann: /' "$work/ann.log"
wait "$carol"
sed 's/^/carol: /' "$work/carol.log"

say "Bob renames one resource in the state, and removes another. Then he rolls the state back."
as bob kl state mv terraform_data.cache terraform_data.redis
as bob kl state rm terraform_data.service_004_task_1
as bob kl rollback -to @2

say "The billing team gets its own root module. No state moves."
as ann kl slice create -name billing module.billing
mkdir "$work/billing"
mv "$work/ann/billing" "$work/ann/billing.tf" "$work/billing"
sed 's/prod"/prod?slice=billing"/' "$work/ann/backend.tf" >"$work/billing/backend.tf"
grep ' address' "$work/billing/backend.tf"
as billing terraform init
as billing terraform plan

say "Ann merges Bob's and Carol's changes, and switches to the slice with the remaining resources."
cp "$work/bob/service_004.tf" "$work/carol/service_007.tf" "$work/ann"
sed 's/prod"/prod?slice=rest"/' "$work/bob/backend.tf" >"$work/ann/backend.tf"
as ann terraform init -reconfigure
as ann terraform plan

say "The team moves to git, with a data file of DNS records."
add ann/dns.tf record '
  for_each = yamldecode(file("dns.yml"))
  input    = each.value
'
printf 'api: 10.0.0.1\nwww: 10.0.0.2\n' >"$work/ann/dns.yml"
printf '.terraform\n*.tfstate\n' >"$work/ann/.gitignore"
git -C "$work/ann" init -qb main
commit ann "Add the records"
as ann kl apply -changed -auto-approve
rm -rf "$work/bob"
git clone -q "$work/ann" "$work/bob"
as bob terraform init

say "Ann and Bob each add a record, on their own branches. Ann applies hers."
for user in ann bob; do
    git -C "$work/$user" checkout -qb "$user"
    echo "$user: 10.0.1.1" >>"$work/$user/dns.yml"
    commit "$user" "Add a record"
done
as ann kl apply -changed -auto-approve

say "Bob's branch lacks Ann's record, so his plan would destroy it. Kilolock stops."
as bob kl apply -changed -auto-approve || true

say "Ann's branch is not merged yet. Bob applies only his own record."
as bob kl apply -changed -auto-approve -skip-reverts

say "Show the slices and the history."
as ann kl slice list
as ann kl history
