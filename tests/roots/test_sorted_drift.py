"""A refresh in the root module plans the blocks that have findings, and only when it must."""

import json
import os

import pytest

from tests.support.clouds.disk import REQUIRED, App, item
from tests.support.modules.scoped_plans import install_providers
from tests.support.network.chat import running_chat

pytestmark = pytest.mark.slow

SIZE_FILE = 'data "local_file" "size" { filename = "/PATH" }'


@pytest.fixture
def app(repository):
    install_providers(repository.terraform, "external", "local")
    return App(repository)


def plans_of_refresh(app, flags=""):
    """Return how often the nightly job has run `terraform plan`."""
    return app.repository.kl(f"refresh -recursive {flags}").runs.get("app", []).count("plan")


@pytest.mark.opentofu
def test_a_change_that_the_plan_leaves_is_drift_and_each_value_is_news(app):
    app.create(item("a"), item("b"))
    with running_chat() as (url, texts):
        app.change("a", policy="open")
        assert plans_of_refresh(app, f"-webhook={url}") == 2
        assert app.drift() == {"a": ("changed", "policy")}
        assert app.left_by_plans() == {"a"}
        assert plans_of_refresh(app, f"-webhook={url}") == 0
        app.change("a", policy="ajar")
        plans_of_refresh(app, f"-webhook={url}")
    assert [text.partition("\n")[0] for text in texts] == [
        "Changes outside Terraform in 1 state"
    ] * 2


@pytest.mark.costly
def test_noise_beside_drift_costs_no_further_plan(app):
    app.create(item("a"))
    app.change("a", policy="open", etag="2")
    assert plans_of_refresh(app) == 2
    app.change("a", etag="3")
    assert plans_of_refresh(app) == 0
    assert app.left_by_plans() == {"a"}


@pytest.mark.costly
def test_a_plan_runs_no_program(app):
    witness = app.disk / "ran"
    program = json.dumps(["sh", "-c", f"touch {witness}; echo '{{}}'"])
    reader = item("a", "depends_on = [data.external.publish]")
    app.create(reader, item("b"), f'data "external" "publish" {{ program = {program} }}')
    witness.unlink()
    for name in "ab":
        app.change(name, policy="open")
    app.kl("refresh")
    assert not witness.exists()
    assert "(not planned: its plan would run data.external.publish)" in app.kl("drift").out
    assert app.left_by_plans() == {"b"}


@pytest.mark.costly
@pytest.mark.parametrize(
    "failing",
    [
        f"{SIZE_FILE}\nlocals {{ size = data.local_file.size.content }}",
        'locals { size = file("/PATH") }',
    ],
)
def test_a_failure_is_not_repeated_for_each_block(app, failing):
    source = app.disk / "size"
    source.write_text("1")
    readers = [item(name).replace("size = 1", "size = local.size") for name in "abc"]
    app.create(*readers, item("other"), failing.replace("/PATH", str(source)))
    source.unlink()
    for name in ("a", "b", "c", "other"):
        app.change(name, policy="open")
    assert plans_of_refresh(app) == 3
    assert app.left_by_plans() == {"other"}
    assert plans_of_refresh(app) == 1


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_dependency_needs_no_variables(app):
    alarm = item("alarm").replace(
        '"alarm"\nsize', 'replace(disk_item.db.name, "db", "alarm")\nsize'
    )
    app.repository.terraform.variables["TF_VAR_size"] = "1"
    app.create('variable "size" {}', item("db").replace("size = 1", "size = var.size"), alarm)
    del app.repository.terraform.variables["TF_VAR_size"]
    for name in ("db", "alarm"):
        app.change(name, policy="open")
    app.kl("refresh")
    assert app.left_by_plans() == {"alarm"}
    assert "(not planned: its block needs var.size" in app.kl("drift").out


def items(name, repetition, key):
    return item(name, repetition).replace(f'name = "{name}"', f'name = "{name}-${{{key}}}"')


def alarm_on(names, expected):
    """Return a block whose plan leaves its policy only if it reads the expected names."""
    return item("alarm", f'policy = join(" ", {names}) == "{expected}" ? null : "closed"')


def create_without_zones(app, *blocks):
    """Apply some blocks with var.zones, which later commands lack."""
    variables = app.repository.terraform.variables
    variables["TF_VAR_zones"] = "{a = 1, b = 2}"
    app.create('variable "zones" { type = map(number) }', *blocks)
    del variables["TF_VAR_zones"]


def refresh_without_zones(app, *blocks):
    create_without_zones(app, *blocks)
    app.change("alarm", policy="open")
    app.kl("refresh")


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_dependency_takes_its_keys_from_the_state(app):
    inner = items("inner", "count = var.size > 0 ? 1 : 0", "var.size")
    output = 'output "name" { value = disk_item.inner[0].name }'
    app.repository.write("zone/main.tf", f'{REQUIRED}variable "size" {{}}\n{inner}{output}')
    refresh_without_zones(
        app,
        "locals { zones = length(var.zones) }",
        items("counted", "count = local.zones", "count.index"),
        items("keyed", "for_each = var.zones", "each.value"),
        items("none", "count = local.zones > 2 ? 1 : 0", "count.index"),
        'module "zone" {\nsource = "../zone"\nfor_each = var.zones\nsize = each.value\n}',
        items("outer", "", 'module.zone["b"].name'),
        alarm_on(
            "[for each in concat(disk_item.counted, values(disk_item.keyed), disk_item.none,"
            " [disk_item.outer]) : each.name]",
            "counted-0 counted-1 keyed-1 keyed-2 outer-inner-2",
        ),
    )
    assert app.left_by_plans() == {"alarm"}

    app.kl("refresh -var zones={a=1,b=2,c=3}")  # the plan is made again, with other keys
    assert not app.left_by_plans()


@pytest.mark.costly
def test_keys_that_differ_between_modules_need_the_variable(app):
    inner = items("inner", "count = var.size", "var.size * 10 + count.index")
    output = 'output "name" { value = disk_item.inner[0].name }'
    app.repository.write("zone/main.tf", f'{REQUIRED}variable "size" {{}}\n{inner}{output}')
    refresh_without_zones(
        app,
        'module "zone" {\nsource = "../zone"\nfor_each = var.zones\nsize = each.value\n}',
        items("outer", "", 'module.zone["b"].name'),
        alarm_on("[disk_item.outer.name]", "outer-inner-20"),
    )
    assert "(not planned: var.zones has no value)" in app.kl("drift").out


@pytest.mark.costly
def test_keys_that_the_configuration_tells_are_not_replaced(app):
    keyed = items("keyed", "for_each = { a = var.zones.a, b = 1 }", "each.key")
    create_without_zones(app, keyed, alarm_on("keys(disk_item.keyed)", "a b"))
    app.repository.edit("app/main.tf", "b = 1 }", "b = 1, c = 1 }")
    app.change("alarm", policy="open")
    app.kl("refresh")
    assert app.drift() == {"alarm": ("changed", "policy")}
    assert not app.left_by_plans()
    assert "not planned" not in app.kl("drift").out


@pytest.mark.costly
@pytest.mark.parametrize("accepts_dependency", [False, True])
def test_a_deleted_dependency_ends_no_finding(app, accepts_dependency):
    create_without_zones(
        app,
        items("zone", "for_each = var.zones", "each.key"),
        items("child", "for_each = disk_item.zone", "each.key"),
    )
    for name in ("zone-b", "child-b"):
        (app.disk / f"{name}.json").unlink()
    app.kl("refresh")
    if accepts_dependency:
        app.kl("drift accept disk_item.zone -reason unused")
    app.repository.plain("app", "apply", "-refresh-only", "-auto-approve", "-var=zones={a=1,b=2}")
    app.kl("refresh")
    assert app.drift()['child["b"]'] == ("deleted",)


@pytest.mark.costly
def test_the_timeout_stops_a_plan_and_the_finding_is_announced(app):
    source = app.disk / "size"
    source.write_text("1")
    reader = item("a").replace("size = 1", "size = data.local_file.size.content")
    app.create(reader, SIZE_FILE.replace("/PATH", str(source)))
    source.unlink()
    os.mkfifo(source)  # nothing writes to it, so a read never ends
    app.change("a", size=2)
    with running_chat() as (url, texts):
        app.kl(f"refresh -timeout 20s -webhook={url}")
    assert "disk_item.a size 1 → 2" in texts[0]
    assert "(not planned: the plan timed out; increase -timeout)" in app.kl("drift").out


@pytest.mark.costly
def test_a_block_is_planned_again_only_if_one_of_its_inputs_changes(app):
    follower = item("b", 'policy = disk_item.a.etag == var.etag ? null : "closed"')
    app.create(item("a"), follower, item("other"), 'variable "etag" { default = "1" }')
    app.change("b", policy="open")
    app.kl("refresh")
    app.repository.edit("app/main.tf", 'name = "other"\nsize = 1', 'name = "other"\nsize = 2')
    assert plans_of_refresh(app) == 0
    assert app.left_by_plans() == {"b"}

    app.change("a", etag="2")
    app.kl("refresh")
    assert app.left_by_plans() == set()
    app.kl("refresh -var etag=2")
    assert app.left_by_plans() == {"b"}


@pytest.mark.costly
def test_a_plan_that_replaces_or_destroys_the_object_undoes_the_change(app):
    names = ("kept", "moved", "replaced", "removed")
    app.create(*map(item, names))
    for name in names:
        app.change(name, policy="open")
    app.repository.plain("app", "taint", "disk_item.replaced")
    app.repository.edit("app/main.tf", item("removed"), "")
    app.repository.edit("app/main.tf", '"disk_item" "moved"', '"disk_item" "renamed"')
    app.repository.write(
        "app/moved.tf", "moved {\nfrom = disk_item.moved\nto = disk_item.renamed\n}"
    )
    app.kl("refresh")
    assert app.drift() == dict.fromkeys(names, ("changed", "policy"))
    assert app.left_by_plans() == {"kept", "moved"}


@pytest.mark.costly
def test_a_value_that_follows_a_drifted_dependency_is_not_adopted(app):
    app.create(item("a"), item("b").replace("size = 1", "size = disk_item.a.size"), item("c"))
    for name in "ab":
        app.change(name, size=2)
        app.kl("refresh")
    app.repository.plain("app", "apply", "-auto-approve", "-target=disk_item.c")
    app.kl("refresh")
    assert app.drift() == {"a": ("changed", "size"), "b": ("changed", "size")}

    app.repository.edit("app/main.tf", 'name = "a"\nsize = 1', 'name = "a"\nsize = 2')
    app.kl("refresh")
    assert app.drift() == {}
