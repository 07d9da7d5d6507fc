"""A refresh in the root module plans the blocks that have findings, and only when it must."""

import pytest

from tests.support.chat import running_chat
from tests.support.disk import App, item

pytestmark = pytest.mark.slow


@pytest.fixture
def app(repository):
    return App(repository)


def plans_of_refresh(app, flags=""):
    """Return how often the nightly job has run `terraform plan`."""
    return app.repository.kl(f"refresh -recursive {flags}").runs.get("app", []).count("plan")


@pytest.mark.opentofu
def test_a_tolerated_change_is_listed_apart_and_named_once(app):
    app.create(item("a"), item("b"))
    with running_chat() as (url, texts):
        app.change("a", policy="open")
        assert plans_of_refresh(app, f"-webhook={url}") == 2
        assert app.drift() == {"a": ("tolerated", "policy")}
        listed = app.kl("drift -detailed-exitcode").out
        assert listed.startswith("no drift\ntolerated changes")
        assert texts[0].startswith("Tolerated changes")
        assert plans_of_refresh(app, f"-webhook={url}") == 0

        for policy in ("closed", "ajar"):
            app.change("a", policy=policy)
            plans_of_refresh(app, f"-webhook={url}")
        assert len(texts) == 1

        app.repository.edit("app/main.tf", 'name = "a"', 'name = "a"\npolicy = "closed"')
        assert plans_of_refresh(app, f"-webhook={url}") == 1
        assert app.drift() == {"a": ("changed", "policy")}
        assert texts[1].startswith("Changes outside Terraform in 1 state\n- ")


@pytest.mark.costly
def test_a_block_is_planned_again_only_if_one_of_its_inputs_changes(app):
    follower = item("b", 'policy = disk_item.a.etag == var.etag ? null : "closed"')
    app.create(item("a"), follower, item("other"), 'variable "etag" { default = "1" }')
    app.change("b", policy="open")
    app.kl("refresh")
    app.repository.edit("app/main.tf", 'name = "other"\nsize = 1', 'name = "other"\nsize = 2')
    assert plans_of_refresh(app) == 0
    assert app.drift()["b"] == ("tolerated", "policy")

    app.change("a", etag="2")
    app.kl("refresh")
    assert app.drift()["b"] == ("changed", "policy")
    app.kl("refresh -var etag=2")
    assert app.drift()["b"] == ("tolerated", "policy")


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
    assert "not drift: 2 tolerated" in app.kl("refresh").out
    kinds = {name: kind for name, (kind, _) in app.drift().items()}
    assert kinds == dict(zip(names, ["tolerated"] * 2 + ["changed"] * 2, strict=True))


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
