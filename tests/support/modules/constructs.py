"""Small configurations, one for each thing that the language has, and how they are edited.

construct.py explains the format.
"""

from tests.support.modules.construct import Construct
from tests.support.modules.constructs_refactoring import REFACTORING

# Terraform has these, too.
TERRAFORM = {
    "an override file": Construct(
        """
resource "terraform_data" "a" { input = "plain" }
resource "terraform_data" "b" { input = terraform_data.a.output }
-- a_override.tf --
resource "terraform_data" "a" { input = {{"one"=>"two"}} }
resource "terraform_data" "b" { triggers_replace = local.reason }
-- locals.tf --
locals { reason = 1 }
""",
        ("terraform_data.a", "terraform_data.a terraform_data.b"),
    ),
    "JSON": Construct(
        """
resource "terraform_data" "a" { input = {{1=>2}} }
resource "terraform_data" "c" { input = terraform_data.b.output }
-- b.tf.json --
{
  "//": "a comment",
  "locals": {"n": 3},
  "variable": {"v": {"default": 1}},
  "resource": {"terraform_data": {"b": {
    "input": "${terraform_data.a.output + local.n}",
    "triggers_replace": ["${path.module}", "${var.v}"],
    "lifecycle": {"create_before_destroy": true}
  }}}
}
""",
        ("terraform_data.a", "terraform_data.a terraform_data.b", "terraform_data.c"),
    ),
    "texts": Construct(
        """
resource "terraform_data" "a" { input = {{"one"=>"two"}} }
resource "terraform_data" "heredoc" {
  input = <<-END
    %{for word in [terraform_data.a.output, "}"]~}
    ${upper("${word}}")} $${terraform_data.nothing} %%{if}
    %{~endfor}
    resource "terraform_data" "fake" {
  END
}
resource "terraform_data" "quoted" { input = "\\"${terraform_data.a.id}\\" # /* \\\\" }
# resource "terraform_data" "comment" {
/* resource "terraform_data" "comment" { */ resource terraform_data "bare-words" { // }
  input = terraform_data.a.output /* } */
}
""",
        (
            "terraform_data.a terraform_data.heredoc",
            "terraform_data.a terraform_data.bare-words",
            "terraform_data.quoted",
        ),
    ),
    "names bound in an expression": Construct(
        """
locals {
  terraform_data = { x = { id = 1 } }
  words          = ["a"]
}
resource "terraform_data" "x" { input = {{1=>2}} }
resource "terraform_data" "bound" {
  input = [for terraform_data in [{ x = { id = 7 } }] : terraform_data.x.id]
}
resource "terraform_data" "local" {
  input = [for x in local.words : local.terraform_data[x == "a" ? "x" : x].id]
}
""",
        ("terraform_data.bound", "terraform_data.local", "terraform_data.x"),
    ),
    "keys and splats": Construct(
        """
resource "terraform_data" "many" {
  count = {{2=>3}}
  input = count.index
}
resource "terraform_data" "keyed" {
  for_each = { "a.b" = 1, "c\\"]" = {{2=>3}} }
  input    = each.value
}
resource "terraform_data" "chained" {
  for_each = terraform_data.keyed
  input    = [each.value.id, terraform_data.keyed[each.key].output]
}
resource "terraform_data" "splat" { input = terraform_data.many[*].id }
resource "terraform_data" "old-splat" { input = terraform_data.many.*.id }
resource "terraform_data" "old-index" { input = terraform_data.many.0.id }
""",
        (
            "terraform_data.many terraform_data.splat terraform_data.old-splat",
            "terraform_data.keyed terraform_data.chained",
            "terraform_data.many terraform_data.old-index",
        ),
    ),
    **REFACTORING,
    "one module, two calls": Construct(
        """
resource "terraform_data" "p" { input = {{1=>2}} }
module "x" {
  source = "./m"
  value  = terraform_data.p.output
}
module "y" {
  source = "./m"
  value  = {{1=>2}}
}
resource "terraform_data" "user" { input = [module.x.value, module.y.id] }
-- m/main.tf --
variable "value" {}
resource "terraform_data" "p" { input = var.value }
resource "terraform_data" "q" { input = 1 }
output "value" { value = terraform_data.p.output }
output "id" { value = terraform_data.q.id }
""",
        (
            "module.y.terraform_data.p",
            "terraform_data.p module.x.terraform_data.p terraform_data.user",
            "module.x.terraform_data.q module.y.terraform_data.p",
        ),
    ),
    "nested modules with keys": Construct(
        """
module "m" {
  source   = "./m"
  for_each = { a = {{1=>2}}, b = 2 }
  size     = each.value
}
resource "terraform_data" "all" { input = { for key, one in module.m : key => one.inner[*].id } }
-- m/main.tf --
variable "size" { type = number }
module "n" {
  source     = "../n"
  count      = var.size
  word       = "${path.module} ${path.root}"
  depends_on = [terraform_data.first]
}
resource "terraform_data" "first" { input = var.size }
output "inner" { value = module.n }
-- n/main.tf --
variable "word" {}
variable "unused" { default = null }
resource "terraform_data" "a" { input = "${var.word} ${path.module}" }
output "id" { value = terraform_data.a.id }
""",
        (
            "module.m.terraform_data.first",
            "module.m.module.n.terraform_data.a module.m.terraform_data.first",
            "module.m terraform_data.all",
        ),
    ),
    "functions that read files": Construct(
        """
resource "terraform_data" "a" {
  input = {
    file     = file("${path.module}/words/one.txt")
    template = templatefile("words/two.txt", { word = {{1=>2}} })
    names    = fileset(path.root, "words/*.txt")
    above    = fileexists("../cli.tfrc")
    digest   = filemd5("${path.cwd}/words/one.txt")
    absolute = [abspath("words"), abspath(path.root), abspath(".")]
  }
}
module "m" { source = "./m" }
-- m/main.tf --
resource "terraform_data" "a" {
  input = [file("${path.module}/x.txt"), abspath(path.module), {{1=>2}}]
}
-- m/x.txt --
x
-- words/one.txt --
one
-- words/two.txt --
two ${word}
""",
        ("terraform_data.a", "module.m.terraform_data.a"),
    ),
    "aliases of a provider": Construct(
        """
terraform {
  required_providers {
    terraform = { source = "terraform.io/builtin/terraform" }
  }
}
provider "terraform" { alias = "west" }
module "m" {
  source    = "./m"
  providers = { terraform.here = terraform.west }
}
resource "terraform_data" "a" {
  provider = terraform.west
  input    = {{1=>2}}
}
{{resource "terraform_data" "gone" { provider = terraform.west }=>}}
resource "terraform_data" "b" { input = 1 }
-- m/main.tf --
terraform {
  required_providers {
    terraform = {
      source                = "terraform.io/builtin/terraform"
      configuration_aliases = [terraform.here]
    }
  }
}
resource "terraform_data" "a" {
  provider = terraform.here
  input    = {{1=>2}}
}
resource "terraform_data" "b" { input = {{1=>2}} }
""",
        (
            "terraform_data.a",
            "terraform_data.b",
            "terraform_data.gone",
            "module.m.terraform_data.a",
            "module.m.terraform_data.b",
        ),
    ),
    "functions of a provider": Construct(
        """
terraform {
  required_providers {
    tf = { source = "terraform.io/builtin/terraform" }
  }
}
resource "terraform_data" "a" {
  provider = tf
  input    = provider::tf::encode_expr({ x = {{1=>2}} })
}
resource "terraform_data" "b" {
  provider = tf
  input    = 1
}
""",
        ("terraform_data.a", "terraform_data.b"),
    ),
    "conditions": Construct(
        """
variable "size" {
  default = {{1=>2}}
  validation {
    condition     = var.size < var.most
    error_message = "At most ${var.most}."
  }
}
variable "most" { default = 9 }
resource "terraform_data" "a" {
  input = var.size
  lifecycle {
    precondition {
      condition     = terraform_data.b.output == 1 && local.fine
      error_message = "b is ${terraform_data.b.id}."
    }
    postcondition {
      condition     = self.input != 0
      error_message = "No."
    }
  }
}
resource "terraform_data" "b" { input = 1 }
locals { fine = true }
check "sizes" {
  data "terraform_remote_state" "elsewhere" {
    backend = "local"
    config  = { path = "elsewhere.json" }
  }
  assert {
    condition     = terraform_data.a.output == 1
    error_message = "It is ${data.terraform_remote_state.elsewhere.outputs.x}."
  }
}
output "a" {
  value = terraform_data.a.output
  precondition {
    condition     = terraform_data.b.output == 1
    error_message = "b."
  }
}
-- elsewhere.json --
{"version": 4, "terraform_version": "1.11.4", "serial": 1, "lineage": "x", "resources": [],
 "outputs": {"x": {"value": 1, "type": "number"}}}
""",
        ("terraform_data.a", "terraform_data.b"),
    ),
    "replaced with others": Construct(
        """
resource "terraform_data" "a" {
  count            = 2
  triggers_replace = {{1=>2}}
}
resource "terraform_data" "b" {
  count = 2
  lifecycle { replace_triggered_by = [terraform_data.a[count.index].id] }
}
resource "terraform_data" "c" {
  lifecycle { replace_triggered_by = [terraform_data.b] }
}
""",
        ("terraform_data.a terraform_data.b", "terraform_data.a terraform_data.b terraform_data.c"),
    ),
    "typed, secret and passing variables": Construct(
        """
variable "rules" {
  type = list(object({ port = number, name = optional(string, "x") }))
}
variable "secret" {
  type      = string
  sensitive = true
}
variable "token" {
  type      = string
  default   = "t"
  ephemeral = true
}
variable "missing" {
  type     = string
  default  = null
  nullable = true
}
resource "terraform_data" "a" {
  input = { rules = var.rules, secret = var.secret, missing = var.missing, edited = {{1=>2}} }
  provisioner "local-exec" {
    command     = "true"
    environment = { TOKEN = var.token }
  }
}
resource "terraform_data" "b" { input = sha1(var.secret) }
output "secret" {
  value     = terraform_data.a.output
  sensitive = true
}
-- a.auto.tfvars --
rules = [{ port = {{80=>443}} }]
-- terraform.tfvars.json --
{"secret": "hunter2"}
""",
        ("terraform_data.a", "terraform_data.b"),
    ),
    "files that are no configuration": Construct(
        """
resource "terraform_data" "a" { input = {{1=>2}} }
-- .hidden.tf --
resource "terraform_data" {
-- a.tf~ --
resource "terraform_data" {
-- #a.tf# --
resource "terraform_data" {
-- a.tftest.hcl --
run "x" { command = plan }
-- unused/a.tf --
resource "terraform_data" {
""",
        ("terraform_data.a",),
    ),
    "settings of Terraform": Construct(
        """
terraform {
  required_version = ">= 1.5"
  required_providers {}
}
terraform { required_version = "> 1.0" }
resource "terraform_data" "a" { input = [{{1=>2}}, terraform.workspace] }
""",
        ("terraform_data.a",),
    ),
    "whole objects": Construct(
        """
resource "terraform_data" "a" { input = { list = [{{1=>2}}, 12345678901234567890123, 0.1] } }
locals {
  a     = terraform_data.a
  first = local.a.output.list[0]
}
resource "terraform_data" "b" { input = { a = local.a, first = try(local.first, null) } }
output "a" { value = local.a }
""",
        ("terraform_data.a", "terraform_data.a terraform_data.b"),
    ),
}
