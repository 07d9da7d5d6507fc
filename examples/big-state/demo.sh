#!/usr/bin/env bash
# Ann, Bob, Carol and the billing team work on one large state. See `make big-demo`.
#
#     demo.sh [SERVICES] [RESOURCES]    how many files (8 or more), and how many resources in each
set -euo pipefail
services=${1:-100} resources=${2:-50}

# shellcheck source=examples/server.sh
. "$(dirname "$0")/../server.sh"
find_terraform || { echo "This demo needs terraform or tofu. Neither is installed." >&2 && exit 1; }
start_server
unset KL_DATA_DIR # kl finds the server by the backend block, as in every Terraform folder

# Run a command in somebody's checkout. Of a plan or an apply, print only the lines that matter.
exec 3>&1
as() (
    printf '%s$ %s\n' "$1" "${*:2}" >&3
    cd "$folder/$1"
    case $3 in
        plan | apply) "${@:2}" 2>&1 | sed -nE \
            '/^Lock Info/,$d; /^(Plan|No changes|Apply complete|kl)/p; /^Error: /,$p' ;;
        init) "${@:2}" >/dev/null ;;
        *) "${@:2}" ;;
    esac
)
add() { printf '\nresource "terraform_data" "%s" {%s}\n' "$2" "${3:-}" >>"$folder/$1"; }
somebody_waits() { (cd "$folder/bob" && kl status) | grep waiting >/dev/null; }

# Ctrl-C can come at any time. Let those who are at work save first.
ann='' carol=''
finish() {
    if [ "$1" = 1 ]; then cat "$folder"/*.log || true; fi
    touch "$folder/migrated"
    for job in $ann $carol; do wait "$job" || true; done
}

say "One state with $((services * resources)) resources, in a file for each of $services services."
python "$examples/big-state/generate.py" "$folder/ann" "$states/prod" "$services" "$resources"
as ann terraform init
as ann kl state push applied.tfstate
as ann kl plan -changed
cp -R "$folder/ann" "$folder/bob"

say "Ann adds a migration to one file. Terraform plans all of them."
add ann/service_007.tf migration '
  provisioner "local-exec" {
    command = "touch ../migrating; until [ -e ../migrated ]; do sleep 0.1; done"
  }
'
cp -R "$folder/ann" "$folder/carol"
tail -n 5 "$folder/ann/service_007.tf"
time as ann terraform plan

say "Kilolock lets Terraform plan only what has changed, and its dependencies."
time as ann kl plan -changed

say "Ann applies it. The migration takes a while."
as ann kl apply -changed -auto-approve >"$folder/ann.log" &
ann=$!
wait_for "$ann" [ -e "$folder/migrating" ]

say "Meanwhile, Bob applies an unrelated change."
add bob/service_004.tf cache
as bob kl apply -changed -auto-approve

say "Carol applies the whole file that Ann changed. She has to wait. (Here, all users are $(id -un)@$(uname -n).)"
add carol/service_007.tf queue
as carol kl apply -f service_007.tf -auto-approve -lock-timeout=10m >"$folder/carol.log" &
carol=$!
wait_for "$carol" somebody_waits
as bob kl status

say "Plain Terraform respects Ann's lock, too."
as bob terraform plan || true

say "The migration is done. Ann's apply finishes, and Carol's continues."
echo "Bob's cache is not in Carol's files yet. It stays as it is."
touch "$folder/migrated"
wait "$ann"
sed 's/^/ann: /' "$folder/ann.log"
wait "$carol"
sed 's/^/carol: /' "$folder/carol.log"

say "Bob renames one resource in the state, and removes another. Then he rolls both back."
as bob kl state mv terraform_data.cache terraform_data.redis
as bob kl state rm terraform_data.service_004_task_1
as bob kl rollback -to @2

say "The billing team gets its own root module. No state moves."
as ann kl slice create -name billing module.billing
mkdir "$folder/billing"
mv "$folder/ann/billing" "$folder/ann/billing.tf" "$folder/billing"
sed 's/prod"/prod?slice=billing"/' "$folder/ann/backend.tf" >"$folder/billing/backend.tf"
grep ' address' "$folder/billing/backend.tf"
as billing terraform init
as billing terraform plan

say "Ann merges what Bob and Carol did, and keeps the rest."
cp "$folder/bob/service_004.tf" "$folder/carol/service_007.tf" "$folder/ann"
sed 's/prod"/prod?slice=rest"/' "$folder/bob/backend.tf" >"$folder/ann/backend.tf"
as ann terraform init -reconfigure
as ann terraform plan

say "Show the slices and the history."
as ann kl slice list
as ann kl history
