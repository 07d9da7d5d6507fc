"""A dependency inside a keyed module is locked only in the instances that read it."""

import os
import random

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.planning.concurrency.module_reads import find_module_reads
from tests.support.modules.scoped_plans import effects, files_of, full_plan, is_native
from tests.support.teams.branches import APPLY, PAUSE, Team

pytestmark = pytest.mark.slow

SEEDS = range(int(os.environ.get("KL_TEST_INSTANCE_SEEDS", "2")))
KEYS = ("a", "b", "c")
SITES = f"""
module "site" {{
  source   = "./site"
  for_each = fileset("releases", "*")
  release  = file("releases/${{each.key}}")
  label    = file("labels/${{each.key}}")
  peer     = null
}}
-- site/main.tf --
variable "release" {{}}
variable "label" {{}}
variable "peer" {{}}
R "build" {{ input = var.release }}
R "route" {{
  triggers_replace = [T.build.output, var.peer]
  {PAUSE}
}}
R "monitor" {{
  input = [T.build.id, var.label, var.peer]
}}
output "build" {{ value = T.build.id }}
"""
SITES += "".join(f"-- releases/{key} --\nold\n-- labels/{key} --\nold\n" for key in KEYS)
WITH_PEER = SITES.replace("= null", '= module.site["a"].build')
WITH_REMOVED_PEER = SITES.replace("= null", '= each.key == "d" ? module.site["c"].build : null')


def two_edits(team, first, second):
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.commit(first, "old", "of-alice")
    bob.commit(second, "old", "of-bob")
    return alice, bob


@pytest.mark.variant
def test_two_keys_apply_at_the_same_time(folder, backend):
    team = Team(folder, backend, SITES)
    alice, bob = two_edits(team, "releases/a", "releases/b")
    with alice.applying():
        bob.kl(APPLY)
    assert team.has("of-alice")
    assert team.has("of-bob")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("text", "label"), [(SITES, "labels/a"), (WITH_PEER, "labels/b")], ids=["own", "peer"]
)
def test_the_instance_that_a_change_reads_stays_locked(folder, backend, text, label):
    team = Team(folder, backend, text)
    alice, bob = two_edits(team, "releases/a", label)
    assert is_native(bob.kl("plan -changed -out=plan.log"))
    with alice.applying():
        assert "Error acquiring the state lock" in bob.kl("apply plan.log", 1)
    assert "stale" in bob.kl("apply plan.log", 1)


@pytest.mark.costly
@pytest.mark.parametrize("seed", SEEDS)
def test_saved_plans_of_different_keys_leave_terraform_nothing_to_do(folder, backend, seed):
    chance, team = random.Random(seed), Team(folder, backend, SITES)
    edits = [
        "echo new >releases/{0}",
        "echo new >labels/{0}",
        "echo new | tee releases/{0} labels/{0}",
        "echo new | tee releases/{0}2 labels/{0}2",
    ]
    engineers = [team.clone(key) for key in KEYS]
    for key, engineer in zip(KEYS, engineers, strict=True):
        engineer.shell(f"{chance.choice(edits).format(key)}; commit edit")
        assert is_native(engineer.kl("plan -changed -out=plan.log"))
    for engineer in chance.sample(engineers, len(engineers)):
        engineer.kl("apply plan.log")
        team.merge(engineer)
    assert effects(full_plan(team.main.terraform)) == {}


NESTED = """
module "m" {
  source = "./m"
  count  = 2
}
R "outside" { input = module.m[1].id }
-- m/main.tf --
R "base" {}
R "user" { input = [T.base.id, module.plain.id, module.keyed["k.]"].id] }
module "plain" { source = "../n" }
module "keyed" {
  source   = "../n"
  for_each = toset(["k.]"])
}
output "id" { value = T.base.id }
-- n/main.tf --
R "base" {}
R "user" { input = T.base.id }
output "id" { value = T.base.id }
"""
USER = "module.m[0].terraform_data.user"
INNER = 'module.m[0].module.keyed["k.]"]'


@pytest.mark.parametrize(
    ("written", "modules"),
    [
        ([USER], ["module.m[0]", "module.m[0].module.plain"]),
        ([f"{INNER}.terraform_data.user"], [INNER]),
        ([USER, "terraform_data.outside"], ["module.m[0].module.plain"]),
        (["module.m.terraform_data.user"], []),
    ],
)
def test_which_dependencies_are_read_by_instance(tmp_path, written, modules):
    for name, text in files_of(NESTED, 1).items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    checkout, writes = Checkout(tmp_path), set(map(node_of, written))
    instances = {node_of(address): {address} for address in written if "[" in address}
    needed = checkout.closure(writes) - writes
    found = find_module_reads(checkout, needed, writes, instances, needed)
    assert set().union(*found.values()) == {f"{module}.terraform_data.base" for module in modules}


@pytest.mark.parametrize(
    ("written", "is_whole"),
    [('module.m["a"].t.user', False), ('module.m["c"].t.user', True), ("t.user", True)],
)
def test_the_server_narrows_a_stored_dependency_only_inside_its_instance(
    backend, written, is_whole
):
    def block(module, name, dependencies):
        provider = 'provider["registry.terraform.io/hashicorp/t"]'
        instance = {"schema_version": 0, "attributes": {}, "dependencies": dependencies}
        fields = {"mode": "managed", "type": "t", "name": name, "provider": provider}
        return fields | {"instances": [instance]} | ({"module": module} if module else {})

    def find_conflict(name, writes, reads):
        call, place = backend.server.call, {"state": backend.name, "slice": name}
        blocks = ["module.m.t.base", "module.m.t.user", "t.user"]
        call("create_slice", **place, writes=blocks, permanent=False)
        assert call("narrow_slice", **place, writes=writes, reads=reads)
        return call("lock_state", **place, lock_info={"ID": name})

    modules = [f'module.m["{key}"]' for key in KEYS]
    resources = [block(module, "base", []) for module in modules]
    resources += [block(module, "user", ["module.m.t.base"]) for module in ["", *modules]]
    state = {"version": 4, "serial": 1, "lineage": "x", "resources": resources}
    backend.post(state).raise_for_status()

    assert not find_conflict("first", ['module.m["a"].t.user', written], ['module.m["a"].t.base'])
    assert bool(find_conflict("second", ['module.m["b"].t.base'], [])) == is_whole


@pytest.mark.costly
@pytest.mark.parametrize(
    ("text", "code"),
    [(SITES, 0), (WITH_PEER, 0), (WITH_REMOVED_PEER, 1)],
    ids=["own", "peer", "removed peer"],
)
def test_a_new_key_depends_on_a_removed_one_only_if_it_reads_that(folder, backend, text, code):
    team = Team(folder, backend, text)
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.shell("rm releases/c; commit removal")
    assert is_native(alice.kl("plan -changed -out=plan.log"))
    bob.shell("echo new | tee releases/d labels/d; commit key")
    bob.kl(APPLY)
    assert ("since the plan, bob" in alice.kl("apply plan.log", code)) == bool(code)


@pytest.mark.costly
def test_a_rollback_applies_while_a_colleague_holds_another_key(folder, backend):
    team = Team(folder, backend, SITES)
    team.main.commit("releases/a", "old", "broken")
    team.main.kl(APPLY)
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.commit("releases/b", "old", "of-alice")
    bob.shell("git revert --no-edit HEAD")
    with alice.applying():
        bob.kl(f"{APPLY} -skip-reverts")
    assert not team.has("broken")


@pytest.mark.costly
@pytest.mark.parametrize(("key", "code"), [("a", 0), ("b", 1)])
def test_the_rollback_of_a_dependent_waits_only_for_its_own_key(folder, backend, key, code):
    reader = f'R "fw" {{ input = [module.site["{key}"].build, "closed"] }}'
    team = Team(folder, backend, reader + SITES)
    team.main.commit("main.tf", "closed", "open")
    team.main.kl(APPLY)
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.commit("releases/b", "old", "of-alice")
    bob.edit("other.tf", "", 'R "other" {}')
    bob.commit("main.tf", "open", "closed")
    with alice.applying():
        printed = bob.kl(f"{APPLY} -skip-reverts", code)
    assert ("Error acquiring the state lock" in printed) == bool(code)
    assert team.has("closed") != bool(code)
