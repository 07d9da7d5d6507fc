"""Shared data in several forms, edits of it, and blocks with random expressions that read it.

Terraform evaluates all versions of the data in one run, as instances of one module. kl gets each
version as a checkout of its own.
"""

import json
from dataclasses import dataclass
from functools import cache

import yaml

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.syntax.arguments import to_native
from pyengine.hcl.quoting import quoted
from tests.support.modules.console import caught, decoded, evaluate

FILES = {
    "cfg.yml": """---
# Edited by hand.
name: a
empty: ""
none: ~
flag: true
legacy: on
num: 1
ratio: 1.50
names: [b, a, c]
dups:
- a
- b
- 'a'  # again
- ""
ports: [443, 80, 8080]
mixed: [2, a, true]
base: &base {live: true, key: b}
table: {a: x1, b: x2, c: x3, 80: p1, 443: p2, "1": one}
sizes: {a: 3, b: 4}
hosts:
  a: {team: a, port: 80, live: false, key: ""}
  b: {team: b, port: 443, live: true, key: c}
  c: {<<: *base, team: a, port: 8080}
users:
- {team: a, port: 80, live: true}
- {team: c, port: 1, live: false}
""",
    "rows.csv": 'team,port,live\na,80,true\n"",443,"false"\n',
    "names.txt": "b\na\n\n",
    "d/a.json": '{"team": "a", "port": 80, "live": true}\n',
    "d/b.json": '{\n\t"team": "\\u0062", "port": 4.43e2, "live": false, "key": null\n}',
}
# Each replaces a text that only one file has.
EDITS = (
    ("name: a", "name: b"),
    ('empty: ""', "empty: a"),
    ("none: ~", "none: c"),
    ("flag: true", "flag: false"),
    ("legacy: on", "legacy: off"),
    ("num: 1", "num: 0"),
    ("1.50", "1.25"),
    ("[b, a, c]", "[a, b, c]"),
    ("[b, a, c]", "[a, c]"),
    ("[b, a, c]", "[b, a, c, '80']"),
    ("'a'  #", "c  #"),
    ("[443, 80, 8080]", "[443, 8080]"),
    ("[443, 80, 8080]", "[443, 80, '8080']"),
    ("[2, a, true]", "[2, 1, 3]"),
    ("x1", "y1"),
    ("b: x2, ", ""),
    ("p1", "q1"),
    ('"1": one', '"1": one, x1: a, "": b'),
    ("b: 4}", "b: '4'}"),
    ("a: 3,", "a: 3, c: 80,"),
    ("a: {team: a", "a: {team: c"),
    ('live: false, key: ""', "live: true"),
    ("port: 443", "port: '443'"),
    ("  b: {team", "  d: {team"),
    ("key: b}", "key: a}"),
    ("- {team: a,", "- {team: b,"),
    ("- {team: a, port: 80, live: true}\n", ""),
    ("1, live: false}", "1, live: false}\n- {team: a, port: 443, live: true, key: a}"),
    ('"",443', "c,443"),
    ("a,80,true", "b,80,true"),
    ("b\na\n\n", "c\nb\na\n\n"),
    ('"port": 80', '"port": 1, "key": "a"'),
)
_TYPE = """object({
  name = string, empty = string, none = optional(string), flag = bool, legacy = string
  num = number, ratio = number, names = set(string), dups = list(string), ports = set(number)
  mixed = list(any), table = map(string), sizes = map(any)
  hosts = map(object({ team = string, port = number, live = bool, key = optional(string, "a") }))
  users = set(object({ team = string, port = string, live = bool, key = optional(string) }))
})"""
# Where `local.c` comes from.
TYPED_FORMS = ("tfvars", "module")
FORMS = ("yaml", "yaml from Windows", "json", "local", *TYPED_FORMS)
NAMES = {
    "S": [
        *(f"local.c.{name}" for name in ("name", "empty", "none", "num", "ratio", "sizes.a")),
        *("local.c.hosts.c.key", "local.c.table[local.c.name]", "module.pass.first"),
        'try(jsondecode(file("${local.d}/d/${local.c.name}.json")).key, "b")',
    ],
    "B": ["local.c.flag", "local.c.legacy", 'fileexists("${local.d}/d/${local.c.empty}.json")'],
    "I": ["local.c.num"],
    "L": [
        *(f"local.c.{name}" for name in ("names", "dups", "ports", "mixed")),
        *("module.pass.names", 'split("\\n", local.text)', 'split("\\n", trimspace(local.text))'),
    ],
    "M": ["local.c.table", "local.c.sizes", "local.inline", "module.pass.sizes"],
    "R": ["local.c.hosts.a", 'local.c.hosts["c"]', "local.rows[0]", 'local.files["a"]'],
    "O": ["local.c.hosts", "local.c.users", "local.rows", "local.files", "module.each"],
}
_SHARED = """
locals {
  text   = file("${local.d}/names.txt")
  rows   = csvdecode(file("${local.d}/rows.csv"))
  inline = { a = local.c.name, b = local.c.num, c = local.c.none }
  files = {
    for name in fileset("${local.d}/d", "*.json") :
    trimsuffix(name, ".json") => jsondecode(file("${local.d}/d/${name}"))
  }
}
module "pass" {
  source = "./pass"
  names  = local.c.dups
  sizes  = local.c.sizes
  first  = local.c.none
}
module "each" {
  source   = "./each"
  for_each = local.c.hosts
  host     = each.value
}
"""
_MODULES = {
    "pass/main.tf": """
variable "names" { type = set(string) }
variable "sizes" { type = map(any) }
variable "first" {
  default  = "a"
  nullable = false
}
output "names" { value = var.names }
output "sizes" { value = var.sizes }
output "first" { value = var.first }
""",
    "each/main.tf": """
variable "host" { type = object({ team = string, port = any, live = optional(bool, true) }) }
output "team" { value = var.host.team }
output "port" { value = var.host.port }
output "live" { value = var.host.live }
""",
}


@dataclass(frozen=True)
class Block:
    """A resource with one argument."""

    value: str
    # "for_each" or "count", with its expression.
    repetition: tuple[str, str] | None = None
    # The `for_each` of a dynamic block `rule` around the argument.
    rules: str | None = None

    def text(self, name):
        """Return the block as kl reads it."""
        body = f"input = {self.value}\n"
        if self.rules:
            body = f'dynamic "input" {{\niterator = rule\nfor_each = {self.rules}\n'
            body += f"content {{\na = {self.value}\n}}\n}}\n"
        head = " = ".join(self.repetition or ())
        return f'resource "t" "{name}" {{\n{head}\n{body}}}\n'

    def instances(self):
        """Return an expression for the argument of each instance, by the end of its address.

        The console evaluates no resource, so `for` takes the place of the repetitions.
        """
        value = self.value
        if self.rules:
            value = (
                f"[for K, V in {self.rules} : [for rule in [{{ key = K, value = V }}] : {value}]]"
            )
        match self.repetition:
            case "count", count:
                loop = f'K in range({count}) : "[${{K}}]" => [for count in [{{ index = K }}]'
            case "for_each", keys:
                loop = (
                    f"K, V in {keys} : jsonencode([K]) => [for each in [{{ key = K, value = V }}]"
                )
            case _:
                return f'{{ "" = {value} }}'
        return f"{{ for {loop} : {value}][0] }}"


def random_block(expressions):
    """Return a block, most often without instance keys."""
    chance = expressions.random
    names, repetition, rules = dict(NAMES), None, None

    def also(kind, name):
        names[kind] = [*names[kind], *[name] * 12]

    match chance.randrange(10):
        case 0 | 1:
            repetition = "for_each", f"merge({expressions.of('M', chance.randint(1, 3), names)})"
            also("S", "each.value")
        case 2:
            keys = f"[for v in {expressions.of('L', 2, names)} : tostring(v) if v != null]"
            repetition = "for_each", f"toset({keys})"
            also("S", "each.key")
        case 3:
            repetition = "count", f"length({expressions.of('L', 1, names)})"
            also("I", "count.index")
        case 4:
            rules = expressions.of("O", 1, names)
            also("R", "rule.value")
    depth = chance.randint(0, 2) if repetition or rules else chance.randint(2, 4)
    return Block(expressions.of(chance.choice("SSSSBLMR"), depth, names), repetition, rules)


def versions(form):
    """Return the data files of a form without an edit, and after each edit."""
    found = []
    for old, new in [("", ""), *EDITS]:
        files = {name: text.replace(old, new, 1) for name, text in FILES.items()}
        assert sum(files[name] != FILES[name] for name in files) == bool(old), old
        if form == "yaml from Windows":
            files = {name: text.replace("\n", "\r\n") for name, text in files.items()}
            files["cfg.yml"] = f"\ufeff{files['cfg.yml']}"
        files["cfg.json"] = json.dumps(yaml.load(files["cfg.yml"], yaml.CSafeLoader), indent=2)
        found.append(files)
    return found


def terraform_values(terraform, form, blocks):
    """Return for each version its `local.c`, and the instances of each block or else None."""
    decode = 'jsondecode(file("${var.d}/cfg.json"))'
    if form.startswith("yaml"):
        decode = 'yamldecode(file("${var.d}/cfg.yml"))'
    for number, files in enumerate(versions(form)):
        _write(terraform.folder / str(number), files)
    values = "".join(f"{caught(block.instances())},\n" for block in blocks)
    inner = f"""{_SHARED}
variable "d" {{}}
variable "c" {{ type = {_TYPE if form in TYPED_FORMS else "any"} }}
locals {{
  d = var.d
  c = var.c
}}
output "all" {{ value = [jsonencode([var.c]),\n{values}] }}
"""
    _write(terraform.folder / "m", _MODULES | {"main.tf": inner})
    terraform.write(f"""
module "version" {{
  source = "./m"
  count  = {len(EDITS) + 1}
  d      = count.index
  c      = {decode.replace("var.d", "count.index")}
}}
""")
    terraform("get")
    printed = evaluate(terraform, "concat(module.version[*].all...)")
    values = [next(iter(decoded(each)), None) for each in printed]
    length = len(blocks) + 1
    assert len(values) == length * (len(EDITS) + 1)
    return [values[start : start + length] for start in range(0, len(values), length)]


def checkouts(directory, form, blocks):
    """Return a function from the number of a version to its checkout. Block 0 is `t.r0`."""
    texts = "".join(block.text(f"r{number}") for number, block in enumerate(blocks))
    code = _MODULES | {"main.tf": f'{_SHARED}locals {{ d = "." }}\n', "blocks.tf": texts}
    data = versions(form)

    @cache
    def checkout(number):
        root = directory / str(number)
        if form == "module":
            call = 'module "m" {\nsource = "./m"\nc = jsondecode(file("cfg.json"))\n}\n'
            _write(root / "m", code | _source_of(form, data[number]))
            _write(root, data[number] | {"main.tf": call})
        else:
            _write(root, data[number] | code | _source_of(form, data[number]))
        return Checkout(root)

    return checkout


def _source_of(form, files):
    """Return the files that define `local.c`."""
    variable = f'variable "c" {{ type = {_TYPE} }}\nlocals {{ c = var.c }}\n'
    native = to_native(json.loads(files["cfg.json"]), quoted)
    if form.startswith("yaml"):
        return {"c.tf": 'locals { c = yamldecode(file("cfg.yml")) }\n'}
    return {
        "json": {"c.tf": 'locals { c = jsondecode(file("${path.module}/cfg.json")) }\n'},
        "local": {"c.tf": f"locals {{ c = {native} }}\n"},
        "tfvars": {"c.tf": variable, "terraform.tfvars": f"c = {native}\n"},
        "module": {"c.tf": variable},
    }[form]


def _write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(text.encode())
