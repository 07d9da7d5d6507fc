"""Everyday root modules, which `make figures` times and `make bench` counts.

Each function writes one, applies it with plain Terraform, and returns a function that makes a new
edit of one object at each call.
"""

import json
from dataclasses import replace
from itertools import count

from tests.support.clouds import rest_cloud
from tests.support.modules import company
from tests.support.modules.scoped_plans import install_providers, skip_checksums
from tests.support.teams.branches import shell

_SERVICE_MODULE = """
terraform {
  required_providers {
    restapi = { source = "hashicorp/restapi" }
  }
}
variable "name" {}
variable "release" {}
variable "network" {}
resource "random_id" "suffix" { byte_length = 4 }
resource "restapi_object" "queue" {
  path = "/queues"
  data = jsonencode({ id = var.name, network = var.network })
}
resource "restapi_object" "bucket" {
  path = "/buckets"
  data = jsonencode({ id = var.name, suffix = random_id.suffix.hex })
}
resource "restapi_object" "role" {
  path = "/roles"
  data = jsonencode({ id = var.name, queue = restapi_object.queue.id })
}
resource "restapi_object" "task" {
  path = "/tasks"
  data = jsonencode({ id = var.name, release = var.release, role = restapi_object.role.id })
}
"""
_NETWORK = """
resource "restapi_object" "network" {
  path = "/networks"
  data = jsonencode({ id = "main" })
}
output "network" { value = restapi_object.network.id }
"""
_SERVICE_CALL = """
module "s{0}" {{
  source  = "./service"
  name    = "s{0}"
  release = "{1}"
  network = restapi_object.network.id
}}
"""
_ORGANIZATION = """
locals {
  org = yamldecode(file("organization.yml"))
  memberships = merge([
    for team, people in local.org.teams :
    { for person in people : "${team}:${person}" => { team = team, person = person } }
  ]...)
}
resource "restapi_object" "repo" {
  for_each          = local.org.repos
  path              = "/repos"
  data              = jsonencode({ id = each.key, topic = each.value.topic })
  ignore_changes_to = ["etag"]
}
resource "terraform_data" "protection" {
  for_each = restapi_object.repo
  input    = each.value.id
}
resource "terraform_data" "alerts" {
  for_each = { for name, repo in restapi_object.repo : name => repo if name != "r0" }
  input    = each.value.id
}
resource "terraform_data" "person" {
  for_each = toset(flatten(values(local.org.teams)))
  input    = each.key
}
resource "terraform_data" "team" {
  for_each = toset(keys(local.org.teams))
  input    = each.key
}
resource "terraform_data" "membership" {
  for_each = local.memberships
  input    = [terraform_data.team[each.value.team].id, terraform_data.person[each.value.person].id]
}
resource "terraform_data" "grant" {
  for_each   = local.org.repos
  input      = [each.key, terraform_data.team[local.org.repos[each.key].team].id]
  depends_on = [restapi_object.repo]
}
"""
AWS_VPC = 'resource "aws_vpc" "main" { cidr_block = "10.0.0.0/16" }\n'
AWS_SERVICE = """
resource "aws_security_group" "s{0}" {{
  name   = "s{0}"
  vpc_id = aws_vpc.main.id
}}
resource "aws_sns_topic" "s{0}" {{
  name = "s{0}"
  tags = {{ Network = aws_vpc.main.id }}
}}
"""
AWS_PARAMETER = """
resource "aws_ssm_parameter" "release" {{
  name  = "/releases/{root}"
  type  = "String"
  value = {value}
}}
"""
_RELEASES = """
resource "helm_release" "service" {{
  for_each = toset([for number in range({count}) : "{prefix}-${{number}}"])
  name     = each.key
  chart    = "./charts/web"
  wait     = false
}}
"""
_CHART_TEMPLATE = "{apiVersion: v1, kind: ConfigMap, metadata: {name: '{{ .Release.Name }}'}}"
_CONFIG_MAP = """
resource "kubernetes_config_map_v1" "m{number}" {{
  metadata {{ name = "{prefix}-m{number}" }}
  data = {{ text = "{text}" }}
}}
"""
_VAULT_TEAM = """
resource "vault_policy" "t{0}" {{
  name   = "t{0}"
  policy = file("t{0}.hcl")
}}
resource "vault_token_auth_backend_role" "t{0}" {{
  role_name        = "t{0}"
  allowed_policies = [vault_policy.t{0}.name]
}}
resource "vault_identity_entity" "t{0}" {{
  name     = "t{0}"
  policies = [vault_policy.t{0}.name]
}}
resource "vault_identity_group" "t{0}" {{
  name              = "t{0}"
  member_entity_ids = [vault_identity_entity.t{0}.id]
}}
"""
_VAULT_POLICY = 'path "secret/%s/*" { capabilities = ["read"] }\n'


def create_services(terraform, url, size):
    """Each service has a file and a module call with five objects. The edit is in s0.tf."""
    install_providers(terraform, "restapi", "random")
    terraform.write(rest_cloud.PROVIDER % url + _NETWORK)
    terraform.write(_SERVICE_MODULE, "service/main.tf")
    for number in range(1, size // 5):
        terraform.write(_SERVICE_CALL.format(number, "first"), f"s{number}.tf")
    return _start(terraform, lambda text: terraform.write(_SERVICE_CALL.format(0, text), "s0.tf"))


def create_organization(terraform, url, repositories):
    """One file describes the teams and the repositories. 150 of those make 1,233 objects."""
    size = repositories // 5
    teams = {f"t{team}": [f"p{team * 8 + seat}" for seat in range(12)] for team in range(size)}
    repos = {f"r{n}": {"topic": "old", "team": f"t{n % size}"} for n in range(repositories)}

    def set_topic(topic):
        repos["r1"]["topic"] = topic
        terraform.write(json.dumps({"teams": teams, "repos": repos}), "organization.yml")

    install_providers(terraform, "restapi")
    terraform.write(rest_cloud.PROVIDER % url + _ORGANIZATION)
    return _start(terraform, set_topic)


def create_aws_services(terraform, url, size):
    """The edit changes a parameter that nothing reads."""

    def set_release(release):
        terraform.write(AWS_PARAMETER.format(root="main", value=f'"{release}"'), "release.tf")

    install_providers(terraform, "aws")
    terraform.variables.update(company.cloud_variables(url))
    services = "".join(map(AWS_SERVICE.format, range(size // 2 - 1)))
    terraform.write(company.PROVIDER + AWS_VPC + services)
    return _start(terraform, set_release)


def create_releases(terraform, kubernetes, releases):
    """Each release of a local chart has three ConfigMaps beside it. The edit changes one."""
    prefix = f"of{releases}"  # several sizes share a cluster

    def write_map(text, number=0):
        block = _CONFIG_MAP.format(prefix=prefix, number=number, text=text)
        terraform.write(block, f"m{number}.tf")

    kubernetes.configure(terraform)
    terraform.write(_RELEASES.format(count=releases, prefix=prefix))
    terraform.write("{apiVersion: v2, name: web, version: 1.0.0}", "charts/web/Chart.yaml")
    terraform.write(_CHART_TEMPLATE, "charts/web/templates/map.yaml")
    for number in range(1, 3 * releases):
        write_map("first", number)
    return _start(terraform, write_map)


def create_vault_teams(terraform, vault, size):
    """Each team has a policy, a role, an entity and a group. The edit changes a policy's file."""
    vault.configure(terraform)
    terraform.write("".join(map(_VAULT_TEAM.format, range(size // 4))))
    for number in range(1, size // 4):
        terraform.write(_VAULT_POLICY % number, f"t{number}.hcl")
    return _start(terraform, lambda path: terraform.write(_VAULT_POLICY % path, "t0.hcl"))


def _start(terraform, write_edited):
    """Apply and commit the first version. `write_edited` writes the edited file for a text."""
    numbers = count(1)
    write_edited("first")
    terraform.write(".terraform\n.cache\n", ".gitignore")
    terraform("init")
    apply_without_checksums(terraform, terraform.folder)
    shell(terraform.folder, "git init -qb main; commit base")

    def edit():
        write_edited(f"edit{next(numbers)}")
        shell(terraform.folder, "commit edit")

    return edit


def apply_without_checksums(terraform, root):
    """Apply quickly, and keep the lock file's checksums for the commands that are measured."""
    lock_file = root / ".terraform.lock.hcl"
    with_checksums = lock_file.read_text()
    skip_checksums(replace(terraform, folder=root))
    terraform(f"-chdir={root}", "apply", "-auto-approve")
    lock_file.write_text(with_checksums)
