"""Plans of small loops that kl treats as huge, and two huge configurations with their states."""

import json
import re
import shlex
from difflib import unified_diff

from tests.support.modules.scoped_plans import files_of, run
from tests.support.states.documents import instance, resource, state

# With this fault, kl prints the size of each plan, for `planned_instances` and `loaded_objects`.
COUNT_INSTANCES = """
from pyengine.client.planning.rounds import one_round as rounds
def read_plan(*arguments, real=rounds.read_plan, **options):
    plan = real(*arguments, **options)
    print(f"planned {len(plan.instances)} instances", flush=True)
    stored = map(plan.state.stored_addresses, plan.state.resources())
    print(f"loaded {sum(map(len, stored))} objects", flush=True)
    return plan
rounds.read_plan = read_plan
"""
LOW_LIMITS = """
from pyengine.client.planning.changed import outline
from pyengine.client.planning.caching.entries import probe
outline._LARGE_BLOCK, probe._MIN_OBJECTS = 4, 1
"""
# A wrong skip must show in a comparison, also where the real estimates would avoid that skip.
_SKIP_AT_ANY_COST = f"""{LOW_LIMITS}
from pyengine.client.planning.caching.entries import costs
costs._DECODE_SKIPPED = probe._MIN_SKIPPED_SHARE = 0
"""
PLAN = "plan -changed -refresh -explain -no-color"
APPLY = "apply -changed -auto-approve -explain -no-color"


def cache_entries(terraform):
    run(terraform, PLAN, fault=LOW_LIMITS)


def compare(terraform, line=PLAN, flags=(), limits=_SKIP_AT_ANY_COST):
    """Check that kl prints the plan of plain Terraform, or fails like it. Return kl's notices."""
    expected = terraform.attempt("plan", "-no-color", *flags)
    done = run(terraform, f"{line} {shlex.join(flags)}", expected.exit_code, limits)
    if expected.exit_code == 0:
        differences = list(unified_diff(_changes(expected.out), _changes(done.out)))
        assert not differences, "\n".join([*differences, done.err])
    return done.err


def count_skipped(notices):
    return sum(map(int, re.findall(r"the probe skipped (\d+) of its entries", notices)))


def _changes(printed):
    plan = printed.partition("Apply complete!")[0]
    return [" ".join(line.split()) for line in re.findall(r"(?m)^ +[-+~#] .*", plan)]


_PARTS = [f"part{number}" for number in range(9)]
_SERVICES = 'jsondecode(file("services.json"))'
_MODULE = f"""
module "service" {{
  source   = "./service"
  for_each = {_SERVICES}
  size     = each.value
}}
-- service/main.tf --
variable "size" {{}}
output "id" {{ value = T.base.id }}
"""


def create_monolith(terraform, backend, shape, services):
    """Write ten objects for each service, in "one module" call or "ten blocks", and their state."""
    names = [f"s{number}" for number in range(services)]
    in_module = shape == "one module"
    loop = "" if in_module else "for_each = local.services"
    base, size = ("T.base", "var.size") if in_module else ("T.base[each.key]", "each.value")
    text = _MODULE if in_module else f"locals {{ services = {_SERVICES} }}\n"
    text += f'R "base" {{\n{loop}\ninput = "base"\n}}\n'
    for part in _PARTS:
        suffix = size if part == "part0" else "1"
        text += f'R "{part}" {{\n{loop}\ninput = "${{{base}.id}}:${{{suffix}}}"\n}}\n'
    for name, content in files_of(text, 1).items():
        terraform.write(content, name)
    terraform.write(json.dumps(dict.fromkeys(names, 1), indent=1), "services.json")

    blocks = []
    for block in ("base", *_PARTS):
        if in_module:
            for name in names:
                stored = _stored(name, block, "module.service.")
                blocks.append(resource(block, stored, module=f'module.service["{name}"]'))
        else:
            blocks.append(
                resource(block, *(_stored(name, block, index_key=name) for name in names))
            )
    backend.post(state(1, *blocks)).raise_for_status()
    terraform("init")


def resize(terraform, service):
    path = terraform.folder / "services.json"
    path.write_text(path.read_text().replace(f'"{service}": 1', f'"{service}": 2'))


def _stored(service, block, module="", **members):
    value = {"value": "base" if block == "base" else f"{service}-base:1", "type": "string"}
    values = {"id": f"{service}-{block}", "input": value, "output": value, "triggers_replace": None}
    dependencies = [] if block == "base" else [f"{module}terraform_data.base"]
    return instance(values, dependencies=dependencies, **members)


def planned_instances(printed):
    """Return the instances in all plans of a run with COUNT_INSTANCES."""
    return sum(map(int, re.findall(r"planned (\d+) instances", printed)))


def loaded_objects(printed):
    """Return the stored objects in all plans of a run with COUNT_INSTANCES."""
    return sum(map(int, re.findall(r"loaded (\d+) objects", printed)))
