#!/usr/bin/env bash
# Plan a repository of root modules, and see what a change does downstream. See `make roots-demo`.
set -euo pipefail

# shellcheck source=examples/server.sh
. "$(dirname "$0")/../server.sh"
find_terraform || { echo "The demo needs terraform or tofu." >&2 && exit 1; }

# root NAME [UPSTREAM]: write a root module, with standard input as its resources.
root() {
    mkdir "$1"
    cat >"$1/main.tf"
    cat >"$1/backend.tf" <<END
terraform {
  backend "http" {
    address        = "$states/$1"
    lock_address   = "$states/$1"
    unlock_address = "$states/$1"
  }
}
END
    [ $# = 1 ] || cat >>"$1/backend.tf" <<END
data "terraform_remote_state" "$2" {
  backend = "http"
  config  = { address = "$states/$2" }
}
END
}
table() { awk '/^ROOT |^[0-9]+ roots:/ { found = 1 } found'; }
# edit SCRIPT FILE: change a file with sed, and keep the original as FILE.old.
edit() { cp "$2" "$2.old" && sed "$1" "$2.old" >"$2"; }

say "Start a server, and write four root modules: web reads database, which reads network."
start_server
mkdir "$work/repository" && cd "$work/repository"
root network <<'END'
resource "terraform_data" "vpc" { triggers_replace = "10.0.0.0/16" }
output "vpc_id" { value = terraform_data.vpc.id }
END
root database network <<'END'
resource "terraform_data" "cluster" {
  triggers_replace = data.terraform_remote_state.network.outputs.vpc_id
}
output "host" { value = terraform_data.cluster.id }
END
root web database <<'END'
resource "terraform_data" "service" { input = data.terraform_remote_state.database.outputs.host }
END
root dns <<<'resource "terraform_data" "zone" {}'
show kl plan -recursive -list

say "Apply them in order. Then plan once, so that kl records that they have no changes."
kl apply -recursive -auto-approve | table
kl plan -recursive -changed | table

say "Nothing changed, so Terraform plans nothing, even in a fresh checkout."
rm -rf ./*/.terraform
time show kl plan -recursive -changed

say "A new address range replaces the VPC. The plan shows the effects on the other root modules."
edit 's|10.0.0.0/16|10.1.0.0/16|' network/main.tf
kl plan -recursive -changed | table

say "A policy is a query on all states, as they will be after the plan. This one finds a range that is taken."
mv network/main.tf.old network/main.tf
cat >"$work/ranges.sql" <<'END'
select mine.state_name, mine.address, 'its range overlaps a VPC in ' || other.state_name as message
from planned_resources as mine
join planned_resources as other on other.state_name <> mine.state_name
where case when mine.name = 'vpc' and other.name = 'vpc' then
    (mine.properties #>> '{triggers_replace,value}')::cidr
        && (other.properties #>> '{triggers_replace,value}')::cidr
end
END
cat "$work/ranges.sql"
kld policy add ranges "$work/ranges.sql"
echo 'resource "terraform_data" "vpc" { triggers_replace = "10.0.8.0/24" }' >dns/vpc.tf
kl plan -recursive -changed 2>&1 | sed -n '/^kl: policy/,$p' || true
rm dns/vpc.tf

say "Renaming the output breaks the root module that reads it. The plan shows that before the merge."
edit 's|"vpc_id"|"id"|' network/main.tf
kl plan -recursive -changed | sed -n '/^Error/,$p' || true
