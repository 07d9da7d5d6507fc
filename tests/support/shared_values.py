"""Compare kl's verdict on two concurrent edits of shared data with Terraform's values.

Two plans may apply side by side if their changes add up to what Terraform makes of both edits.
"""

import json
from itertools import combinations

import yaml

from pyengine._workflows.applying.shared_values import Hasher, hash_values
from pyengine._workflows.configuration.arguments import to_native
from pyengine._workflows.configuration.checkout import Checkout
from pyengine.quoting import quoted

DATA = """
acl: public
tags: {org: x}
envs: [dev, prod]
sizes: {small: 1, large: 9.5, 80: 2}
stages: {default: {days: 7}, other: {days: 30}}
base: &base {size: small, tier: cold}
buckets:
  a: {size: small, team: red, open: yes, port: 80}
  b: {size: large, team: blue, open: no, tags: {own: b}, tier: null}
  e: {<<: *base, team: red, open: true, port: 010}
  #bucket
users:
- {name: ann, role: dev, teams: [red]}
- {name: bob, role: ops, teams: [red, blue]}
- {name: cy, role: dev, teams: []}
#user
plans:
- {id: small, cpu: 1}
- {id: large, cpu: 8}
#plan
teams:
  red: {members: [p, q], repos: [r1], level: push}
  blue: {members: [s], repos: [r2], level: pull}
"""
TYPE = """object({
  acl = string, tags = map(string), envs = set(string), sizes = map(number), stages = map(any)
  buckets = map(object({
    size = string, team = string, open = optional(bool, false), port = optional(string)
    tier = optional(string, "hot"), tags = optional(map(string), {})
  }))
  users = list(object({ name = string, role = string, teams = optional(list(string), []) }))
  plans = list(object({ id = string, cpu = number }))
  teams = map(object({ members = set(string), repos = list(string), level = string }))
})"""
EDITS = {
    "acl": ("public", "private"),
    "new tag": ("org: x", "org: x, cost: z"),
    "new env": ("[dev,", "[dev, qa,"),
    "small": ("small: 1", "small: 2"),
    "large": ("9.5", "9.25"),
    "size 80": ("80: 2", "80: 3"),
    "days": ("days: 7", "days: 8"),
    "other days": ("days: 30", "days: 31"),
    "anchor": ("tier: cold", "tier: warm"),
    "bucket c": ("#bucket", "c: {size: small, team: red, open: on, port: 80}\n  #bucket"),
    "bucket d": ("#bucket", "d: {size: large, team: green, open: true}\n  #bucket"),
    "bucket f": ("#bucket", "f: {<<: *base, team: blue, open: true}\n  #bucket"),
    "edit a": ("a: {size: small", "a: {size: large"),
    "edit b": ("own: b}", "own: c}, acl: own"),
    "open b": ("open: no", "open: true"),
    "user dee": ("#user", "- {name: dee, role: dev, teams: [blue]}\n#user"),
    "user eve": ("#user", "- {name: eve, role: ops, teams: [red]}\n#user"),
    "edit ann": ("ann, role: dev", "ann, role: ops"),
    "edit bob": ("bob, role: ops", "bob, role: dev"),
    "cy leaves": ("- {name: cy, role: dev, teams: []}\n", ""),
    "cpu small": ("cpu: 1", "cpu: 2"),
    "cpu large": ("cpu: 8", "cpu: 6"),
    "new plan": ("#plan", "- {id: huge, cpu: 64}\n#plan"),
    "q leaves": ("[p, q]", "[p]"),
    "n joins": ("[s]", "[s, m]"),
    "new repo": ("[r1]", "[r1, r3]"),
    "level": ("push", "admin"),
}
# The `for_each` or `count` of a block, and its argument. C stands for the data.
STYLES = {
    "plain": ("C.buckets", "[C.acl, each.value]"),
    "defaults": (
        "{ for k, v in C.buckets : k => merge({ acl = C.acl }, v) }",
        "each.value",
    ),
    "tags": ("C.buckets", "merge(C.tags, try(each.value.tags, {}), { Name = each.key })"),
    "table": ("C.buckets", "C.sizes[each.value.size]"),
    "number as key": ("C.buckets", "try(C.sizes[each.value.port], 0)"),
    "lookup": ("C.buckets", 'lookup(each.value, "acl", C.acl)'),
    "coalesce": ("C.buckets", "coalesce(try(each.value.tier, null), C.acl)"),
    "try of a tuple": ("C.buckets", "try([each.value.tags.own], [C.acl])"),
    "can": ("C.buckets", "can(each.value.tags.own) ? C.sizes.large : C.acl"),
    "condition": ("C.buckets", "each.value.open ? C.acl : C.sizes.small"),
    "filter": ("{ for k, v in C.buckets : k => v if v.open }", "[each.value.size, C.acl]"),
    "template": ("C.buckets", '"%{ for env in C.envs }${env}-${each.value.size} %{ endfor }"'),
    "stage": ("C.buckets", "try(C.stages[terraform.workspace].days, 1)"),
    "workspace": ("{ default = C.buckets }[terraform.workspace]", "each.value.size"),
    "rows": ("C.buckets", "{ for p in C.plans : p.id => p }[each.value.size].cpu"),
    "search": ("C.buckets", "one([for p in C.plans : p.cpu if p.id == each.value.size])"),
    "zipmap": ("C.buckets", "zipmap(C.plans[*].id, C.plans[*].cpu)[each.value.size]"),
    "groups": ("{ for k, v in C.buckets : v.team => k... }", "each.value"),
    "distinct": ("toset(distinct([for v in C.buckets : v.team]))", "[each.key, C.acl]"),
    "by name": ("{ for u in C.users : u.name => u }", "[each.value.role, C.acl]"),
    "by id": ("{ for p in C.plans : p.id => p }", "each.value.cpu"),
    "by position": ("{ for i, u in C.users : i => u }", "each.value"),
    "priority": ("{ for i, u in C.users : u.name => i }", "each.value"),
    "index": ("toset(C.users[*].name)", "index(C.users[*].name, each.key)"),
    "count": ("length(C.users)", "[C.users[count.index], C.acl]"),
    "element": ("length(C.users)", "element(C.users, count.index).role"),
    "count of keys": ("length(C.buckets)", "values(C.buckets)[count.index].size"),
    "memberships": (
        (
            "{ for m in flatten([for u in C.users : [for t in u.teams : { u = u, t = t }]]) : "
            '"${m.u.name}/${m.t}" => m }'
        ),
        "[each.value.u.role, C.teams[each.value.t].level]",
    ),
    "members": ("C.teams", "[for u in C.users : u.name if contains(u.teams, each.key)]"),
    "product": (
        '{ for p in setproduct(keys(C.buckets), C.envs) : format("%s-%s", p[0], p[1]) => p }',
        "C.buckets[each.value[0]].size",
    ),
    "grants": (
        (
            "merge(flatten([for t in C.teams : [for r in t.repos : "
            '{ for m in t.members : "${r}:${m}" => t.level }]])...)'
        ),
        "each.value",
    ),
    "set order": ("C.buckets", "tolist(toset(C.envs))[1]"),
    "union": ("setunion(keys(C.buckets), C.users[*].name)", "C.acl"),
}
FORMATS = ("yaml", "json", "local", "tfvars", "tfvars.json", "module")
_TYPED = ("tfvars", "tfvars.json", "module")


def differences(own, later):
    """Repeat the comparison of changed_source.sql, which tests/sql covers."""
    found = set()
    for name in own.values.keys() & later.values.keys():
        one, other = own.values[name], later.values[name]
        if one.hash != other.hash and (one.is_read or other.is_read):
            found.add(one.label)
    for name in own.loops.keys() & later.loops.keys():
        differing = own.loops[name].inputs.items() ^ later.loops[name].inputs.items()
        if len(dict(differing)) > 1:
            found.add(f"loop {own.loops[name].label}")
    return found


def judge(terraform, directory, blocks):
    """Yield a block, two edits of different instances, whether they add up, and kl's objections.

    A block is a pair of a style and a format. `directory` receives kl's checkouts.
    """
    singles = [(block, (edit,)) for block in blocks for edit in _edits_of(block)]
    values = _evaluate(terraform, [*((block, ()) for block in blocks), *singles])
    changes = {
        (block, edits[0]): changed
        for block, edits in singles
        if (changed := _changes(values[block, ()], values[block, edits]))
    }
    pairs = [
        (block, (ann, bob))
        for (block, ann), (other, bob) in combinations(changes, 2)
        if block == other and changes[block, ann].keys().isdisjoint(changes[block, bob])
    ]
    values |= _evaluate(terraform, pairs)
    needed = {(block, edit) for block, edits in pairs for edit in edits}
    hashes = {case: _hash(directory, *case, changes[case]) for case in needed}
    for block, (ann, bob) in pairs:
        merged = _changes(values[block, ()], values[block, (ann, bob)])
        adds_up = merged == changes[block, ann] | changes[block, bob]
        yield block, (ann, bob), adds_up, differences(hashes[block, ann], hashes[block, bob])


def _edits_of(block):
    return [edit for edit in EDITS if edit != "anchor" or block[1] == "yaml"]


def _changes(before, after):
    """Return the new value of each changed instance, in a list. That of a removed one is None."""
    return {key: after.get(key) for key in before | after if before.get(key) != after.get(key)}


def _data(edits, form):
    text = DATA
    for edit in edits:
        text = text.replace(*EDITS[edit])
    return text if form == "yaml" else json.dumps(yaml.load(text, yaml.CSafeLoader))


def _is_count(style):
    return STYLES[style][0].startswith("length(")


def _evaluate(terraform, cases):
    """Return Terraform's instances for each pair of a block and some edits."""
    texts, typed, calls = {}, {}, {}
    for (style, form), edits in cases:
        name = "+".join([form, *edits])
        if form in _TYPED and name not in typed:
            typed[name] = json.loads(_data(edits, form))
        elif form not in _TYPED and name not in texts:
            texts[name] = _data(edits, form)
        calls.setdefault(style, []).append(name)

    results = []
    for style, names in calls.items():
        loop, value = STYLES[style]
        if _is_count(style):
            head, bound = f"k in range({loop})", "count in [{ index = k }]"
        else:
            head, bound = f"k, v in {loop}", "each in [{ key = k, value = v }]"
        instances = f"for {head} : k => [for {bound} : {value}]"
        results.append(
            f'"{style}" = {{ for name in {json.dumps(names)} : '
            f"name => [for C in [local.data[name]] : {{ {instances} }}][0] }}\n"
        )
    terraform.write(json.dumps({"texts": texts, "typed": typed}), "terraform.tfvars.json")
    terraform.apply(f"""
variable "texts" {{}}
variable "typed" {{ type = map({TYPE}) }}
locals {{ data = merge({{ for name, text in var.texts : name => yamldecode(text) }}, var.typed) }}
output "all" {{ value = jsonencode({{\n{"".join(results)}}}) }}
""")
    found = json.loads(terraform("output", "-raw", "all"))
    return {
        ((style, form), edits): found[style]["+".join([form, *edits])]
        for (style, form), edits in cases
    }


def _files(block, edit):
    style, form = block
    loop, value = (text.replace("C.", "local.cfg.") for text in STYLES[style])
    repetition = "count" if _is_count(style) else "for_each"
    resource = f'resource "t" "x" {{\n{repetition} = {loop}\ninput = {value}\n}}\n'
    with_variable = f'{resource}variable "cfg" {{ type = {TYPE} }}\nlocals {{ cfg = var.cfg }}\n'
    text = _data([edit], form)
    if form in ("yaml", "json"):
        return {"main.tf": f'{resource}locals {{ cfg = {form}decode(file("cfg")) }}', "cfg": text}
    native = to_native(json.loads(text), quoted)
    call = 'module "m" {\nsource = "./m"\ncfg = jsondecode(file("cfg"))\n}'
    return {
        "local": {"main.tf": f"{resource}locals {{ cfg = {native} }}"},
        "tfvars": {"main.tf": with_variable, "terraform.tfvars": f"cfg = {native}\n"},
        "tfvars.json": {"main.tf": with_variable, "terraform.tfvars.json": f'{{"cfg": {text}}}'},
        "module": {"main.tf": call, "m/main.tf": with_variable, "cfg": text},
    }[form]


def _hash(directory, block, edit, changes):
    root = directory / "-".join([*block, edit])
    for name, text in _files(block, edit).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    written, removed = [], []
    for key, value in changes.items():
        index = key if _is_count(block[0]) else quoted(key)
        address = f"module.m.t.x[{index}]" if block[1] == "module" else f"t.x[{index}]"
        (removed if value is None else written).append(address)
    checkout = Checkout(root)
    return hash_values(
        checkout, checkout.variables, Hasher(b"key"), written=written, removed=removed
    )
