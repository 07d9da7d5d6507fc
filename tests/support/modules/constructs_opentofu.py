"""What only OpenTofu's language has, one construct at a time."""

from tests.support.modules.construct import Construct

_BY_REGION = """
terraform {
  required_providers {
    terraform = { source = "terraform.io/builtin/terraform" }
  }
}
locals {
  regions = toset(["eu", "us"])
  home    = "eu"
}
provider "terraform" {
  alias    = "by"
  for_each = local.regions
}
"""
# Encrypts plans or states.
ENCRYPTION = """
  key_provider "pbkdf2" "k" { passphrase = "a-long-enough-passphrase" }
  method "aes_gcm" "m" { keys = key_provider.pbkdf2.k }
  %s {
    method   = method.aes_gcm.m
    enforced = true
  }
"""

OPENTOFU = {
    "files that hide others": Construct(
        """
module "nowhere" { source = "./nowhere" }
resource "terraform_data" "hidden" {}
-- main.tofu --
module "m" { source = "./m" }
resource "terraform_data" "a" { input = {{1=>2}} }
resource "terraform_data" "b" { input = terraform_data.a.id }
-- a_override.tf --
resource "terraform_data" "a" { triggers_replace = "hidden" }
-- a_override.tofu --
resource "terraform_data" "a" { triggers_replace = {{1=>2}} }
-- c.tf.json --
{"resource": {"terraform_data": {"c": {"input": "hidden"}}}}
-- c.tofu.json --
{"resource": {"terraform_data": {"c": {"input": "{{old=>new}}"}}}}
-- m/main.tf --
resource "terraform_data" "hidden" {}
-- m/main.tofu --
resource "terraform_data" "a" { input = {{1=>2}} }
""",
        ("terraform_data.a", "terraform_data.b", "terraform_data.c", "module.m.terraform_data.a"),
    ),
    "providers by region": Construct(
        f"""{_BY_REGION}
resource "terraform_data" "each" {{
  for_each = local.regions
  provider = terraform.by[each.key]
  input    = {{{{1=>2}}}}
}}
resource "terraform_data" "one" {{
  provider = terraform.by[local.home]
  input    = {{{{1=>2}}}}
}}
{{{{resource "terraform_data" "gone" {{ provider = terraform.by["us"] }}=>}}}}
resource "terraform_data" "none" {{ input = {{{{1=>2}}}} }}
-- json.tf.json --
{{"resource": {{"terraform_data": {{"json": {{
  "for_each": "${{local.regions}}", "provider": "terraform.by[each.key]", "input": "{{{{1=>2}}}}"
}}}}}}}}
""",
        tuple(f"terraform_data.{name}" for name in ("each", "one", "gone", "none", "json")),
    ),
    "providers by region in modules": Construct(
        f"""{_BY_REGION}
module "m" {{
  source    = "./m"
  for_each  = local.regions
  x         = {{{{1=>2}}}}
  providers = {{
    terraform       = terraform.by[each.key]
    terraform.extra = terraform.by["us"]
  }}
}}
resource "terraform_data" "b" {{ input = {{{{1=>2}}}} }}
-- m/main.tf --
terraform {{
  required_providers {{
    terraform = {{
      source                = "terraform.io/builtin/terraform"
      configuration_aliases = [terraform.extra]
    }}
  }}
}}
variable "x" {{}}
resource "terraform_data" "a" {{ input = var.x }}
resource "terraform_data" "extra" {{
  provider = terraform.extra
  input    = var.x
}}
""",
        ("module.m.terraform_data.a", "module.m.terraform_data.extra", "terraform_data.b"),
    ),
    "enabled": Construct(
        """
locals { on = {{true=>false}} }
module "m" {
  source = "./m"
  x      = 1
  lifecycle { enabled = local.on }
}
resource "terraform_data" "a" {
  lifecycle { enabled = local.on }
}
resource "terraform_data" "b" { input = try(terraform_data.a.id, "off") }
resource "terraform_data" "c" { input = module.m == null ? "off" : module.m.id }
resource "terraform_data" "d" {
  {{count = 1=>lifecycle { enabled = true }}}
}
-- m/main.tf --
variable "x" {}
resource "terraform_data" "a" { input = var.x }
output "id" { value = terraform_data.a.id }
""",
        (
            "terraform_data.a terraform_data.b",
            "module.m.terraform_data.a terraform_data.c",
            "terraform_data.d",
        ),
    ),
    "a file that hides another from now on": Construct(
        """
resource "terraform_data" "a" { input = 1 }
resource "terraform_data" "gone" { input = terraform_data.a.id }
-- main.tofu --
{{=>resource "terraform_data" "a" { input = 2 }
resource "terraform_data" "b" { input = 3 }}}
""",
        ("terraform_data.a terraform_data.gone", "terraform_data.gone", "terraform_data.b"),
    ),
    "module sources from locals": Construct(
        """
variable "name" { default = "m" }
locals { folder = "./${var.name}" }
module "m" {
  source = local.folder
  x      = {{1=>2}}
}
resource "terraform_data" "b" { input = {{1=>2}} }
-- m/main.tf --
variable "x" {}
resource "terraform_data" "a" { input = var.x }
""",
        ("module.m.terraform_data.a", "terraform_data.b"),
    ),
    "encrypted plans": Construct(
        f"""
terraform {{
  encryption {{
    {(ENCRYPTION % "plan").replace('"a-long-enough-passphrase"', "local.passphrase")}
  }}
}}
locals {{ passphrase = "a-long-enough-passphrase" }}
resource "terraform_data" "a" {{ input = {{{{1=>2}}}} }}
resource "terraform_data" "b" {{ input = 1 }}
""",
        ("terraform_data.a",),
    ),
    "imports by key into a module": Construct(
        """
locals {
  ids   = { x = "id-x", y = "id-y" }
  names = { x = "x", y = "y" }
}
resource "terraform_data" "b" { input = {{1=>2}} }
{{=>module "m" {
  source   = "./m"
  for_each = local.ids
}
import {
  for_each = local.ids
  to       = module.m[local.names[each.key]].terraform_data.a[0]
  id       = each.value
}}}
-- m/main.tf --
resource "terraform_data" "a" { count = 1 }
""",
        ("module.m.terraform_data.a", "terraform_data.b"),
    ),
    "deprecated names and functions with a namespace": Construct(
        """
module "m" {
  source = "./m"
  x      = core::upper("{{one=>two}}")
}
resource "terraform_data" "b" { input = module.m.id }
resource "terraform_data" "c" { input = [core::abspath("x"), {{1=>2}}] }
-- m/main.tf --
variable "x" { deprecated = "Use y." }
resource "terraform_data" "a" { input = var.x }
output "id" {
  value      = terraform_data.a.output
  deprecated = "Use another."
}
""",
        ("module.m.terraform_data.a", "terraform_data.b", "terraform_data.c"),
    ),
}

# OpenTofu has these from 1.12 on.
OPENTOFU_1_12 = {
    "objects that are forgotten": Construct(
        """
resource "terraform_data" "a" {
  triggers_replace = {{1=>2}}
  lifecycle { destroy = false }
}
resource "terraform_data" "b" { input = terraform_data.a.id }
{{resource "terraform_data" "gone" {
  lifecycle { destroy = false }
}=>}}
""",
        ("terraform_data.a", "terraform_data.b", "terraform_data.gone"),
    ),
    "constant variables": Construct(
        """
variable "folder" {
  type  = string
  const = true
}
module "m" { source = "./${var.folder}" }
resource "terraform_data" "a" { input = {{1=>2}} }
-- m/main.tf --
resource "terraform_data" "b" { input = {{1=>2}} }
""",
        ("terraform_data.a", "module.m"),
        {"TF_VAR_folder": "m"},
    ),
}
