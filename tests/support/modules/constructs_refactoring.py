"""The constructs about `moved`, `import` and `removed` blocks. construct.py explains the format."""

from tests.support.modules.construct import Construct

REFACTORING = {
    "a chain of moves": Construct(
        """
resource "terraform_data" "{{a=>c}}" { input = 1 }
resource "terraform_data" "user" { input = terraform_data.{{a=>c}}.id }
-- moves.tf --
{{=>
moved {
  from = terraform_data.a
  to   = terraform_data.b
}
moved {
  from = terraform_data.b
  to   = terraform_data.c
}
}}
""",
        ("terraform_data.c", "terraform_data.c terraform_data.user"),
    ),
    "a move into a module": Construct(
        """
{{resource "terraform_data" "a" { input = 1 }=>
moved {
  from = terraform_data.a
  to   = module.m.terraform_data.a["x"]
}}}
resource "terraform_data" "b" { input = 1 }
module "m" { source = "./m" }
-- m/main.tf --
resource "terraform_data" "other" { input = 1 }
{{=>resource "terraform_data" "a" {
  for_each = toset(["x"])
  input    = 2
}
}}
""",
        ("module.m.terraform_data.a", "terraform_data.b"),
    ),
    "a renamed module": Construct(
        """
module "{{m=>n}}" {
  source = "./m"
  count  = 2
}
resource "terraform_data" "user" { input = module.{{m=>n}}[1].id }
{{=>moved {
  from = module.m
  to   = module.n
}}}
-- m/main.tf --
resource "terraform_data" "a" { input = {{1=>2}} }
output "id" { value = terraform_data.a.id }
""",
        ("module.n.terraform_data.a", "module.n terraform_data.user"),
    ),
    "imports": Construct(
        """
resource "terraform_data" "b" { input = 1 }
{{=>
locals { ids = { x = "id-x", y = "id-y" } }
resource "terraform_data" "one" {}
resource "terraform_data" "many" { for_each = local.ids }
import {
  to = terraform_data.one
  id = "id-${terraform_data.b.output}"
}
import {
  for_each = local.ids
  to       = terraform_data.many[each.key]
  id       = each.value
}
}}
""",
        ("terraform_data.one", "terraform_data.many", "terraform_data.b"),
    ),
    "a removed resource that stays in the cloud": Construct(
        """
resource "terraform_data" "b" { input = {{1=>2}} }
{{resource "terraform_data" "a" { input = 1 }
=>removed {
  from = terraform_data.a
  lifecycle { destroy = false }
}
}}
""",
        ("terraform_data.a", "terraform_data.b", "terraform_data.a terraform_data.b"),
    ),
    "a removed module": Construct(
        """
resource "terraform_data" "b" { input = 1 }
{{module "m" { source = "./m" }
=>removed {
  from = module.m
  lifecycle { destroy = false }
}
}}
-- m/main.tf --
resource "terraform_data" "a" { input = 1 }
resource "terraform_data" "z" { input = terraform_data.a.id }
""",
        ("module.m", "terraform_data.b"),
    ),
    "a removed resource with a provisioner": Construct(
        """
locals { word = "bye" }
{{resource "terraform_data" "a" { input = 1 }
=>removed {
  from = terraform_data.a
  lifecycle { destroy = true }
  provisioner "local-exec" {
    when    = destroy
    command = "echo ${self.input}"
  }
}
}}
resource "terraform_data" "b" { input = local.word }
""",
        ("terraform_data.a", "terraform_data.b"),
    ),
}
