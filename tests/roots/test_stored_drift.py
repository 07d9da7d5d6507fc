"""Drift that kl's own plan finds, and that its apply stores, is listed by kl drift."""

import json

import pytest

from tests.support.clouds.disk import App, item
from tests.support.modules.scoped_plans import install_providers, is_native
from tests.support.modules.terraform import programs

pytestmark = pytest.mark.slow


@pytest.fixture
def app(repository):
    return App(repository)


@pytest.mark.opentofu
def test_stored_drift_has_the_kinds_and_masks_of_a_refresh(app):
    names = ("open", "secret", "computed", "reverted", "recreated", "ruled", "moved", "dropped")
    app.create(*map(item, names), item("scaled", "lifecycle { ignore_changes = [size] }"))
    app.kl("drift ignore disk_item.ruled policy -reason expected")
    for name in ("open", "ruled", "moved"):
        app.change(name, policy="open <to> \u00e9veryone")
    app.change("secret", secret="second-secret")
    app.change("computed", etag="2")
    app.change("reverted", size=2)
    app.change("scaled", size=2)
    for name in ("recreated", "dropped"):
        (app.disk / f"{name}.json").unlink()
    app.repository.edit("app/main.tf", 'name = "dropped"', 'name = "dropped"\ncount = 0')
    app.repository.edit("app/main.tf", '"disk_item" "moved"', '"disk_item" "renamed"')
    app.repository.write(
        "app/moved.tf", "moved {\nfrom = disk_item.moved\nto = disk_item.renamed\n}"
    )

    done = app.repository.kl("apply -recursive -auto-approve")
    expected = {
        "open": ("changed", "policy"),
        "renamed": ("changed", "policy"),
        "secret": ("changed", "secret"),
        "computed": ("computed", "etag"),
        "ruled": ("ignored", "policy"),
        "scaled": ("ignored", "size"),
        "dropped": ("deleted",),
    }
    assert app.drift() == expected
    assert "the apply stored changes made outside Terraform to disk_item." in done.out
    assert "disk_item.computed" not in done.out.partition("the apply stored")[2]
    listed = app.kl("drift -json").out
    assert "-secret" not in listed
    assert all(row["is_older"] for row in json.loads(listed))

    app.change("open", policy="closed")
    app.kl("refresh")
    del expected["open"]
    del expected["dropped"]  # its block has no instance any more
    assert app.drift() == expected
    assert app.left_by_plans() == {"renamed", "secret"}


@pytest.mark.costly
@pytest.mark.parametrize(
    "lines",
    [
        ["apply -auto-approve"],
        ["apply -auto-approve -refresh-only"],
        ["apply -auto-approve -f main.tf"],
        ["plan -f main.tf -out saved", "apply saved"],
        ["plan -out saved", "apply saved"],
    ],
    ids=" ".join,
)
def test_each_kind_of_apply_lists_it(app, lines):
    app.create(item("a"))
    app.change("a", policy="open")
    app.repository.root("app", f"{item('a')}\n{item('b')}")
    for line in lines:
        app.kl(line)
    assert app.drift() == {"a": ("changed", "policy")}


@pytest.mark.costly
def test_an_update_does_not_hide_the_drift_of_another_argument(app):
    app.create(item("a"))
    app.change("a", policy="open")
    app.repository.edit("app/main.tf", "size = 1", "size = 2")
    app.kl("apply -auto-approve")
    assert app.drift() == {"a": ("changed", "policy")}


@pytest.mark.costly
def test_drift_ends_once_a_plan_shows_that_the_block_has_adopted_it(app):
    sized = item("b").replace("size = 1", "size = var.size")
    app.create(item("a"), item("kept"), sized, 'variable "size" { default = 1 }')
    for name in ("a", "b", "kept"):
        app.change(name, size=2)
    app.kl("refresh")
    app.repository.edit("app/main.tf", 'name = "a"\nsize = 1', 'name = "a"\nsize = 2')
    app.repository.edit("app/main.tf", "{ default = 1 }", "{}")
    app.repository.plain("app", "apply", "-auto-approve", "-target=disk_item.a", "-var=size=1")

    app.kl("refresh")
    assert app.drift() == {"b": ("changed", "size"), "kept": ("changed", "size")}
    assert "its block needs var.size" in app.kl("drift").out
    app.kl("refresh -var size=2")
    assert app.drift() == {"kept": ("changed", "size")}
    assert "not planned" not in app.kl("drift").out


@pytest.mark.costly
def test_only_stored_values_are_listed(app):
    app.create(item("a"))
    app.change("a", policy="open")
    app.repository.write("app/b.tf", item("b", "depends_on = [disk_item.a]"))
    app.kl("apply -auto-approve -f b.tf")
    assert '"open"' not in app.kl("state pull").out
    assert app.drift() == {}


@pytest.mark.costly
def test_a_refused_revert_is_listed_until_it_succeeds(app):
    app.create(item("a"))
    app.change("a", size=2)
    (app.disk / "refuse").touch()
    app.repository.kl("apply -recursive -auto-approve", 1)
    assert app.drift() == {"a": ("changed", "size")}
    (app.disk / "refuse").unlink()
    app.repository.kl("apply -recursive -auto-approve")
    assert app.drift() == {}


@pytest.mark.costly
def test_further_drift_is_compared_with_the_last_applied_values(app):
    app.create(item("a"))
    app.change("a", policy="open")
    app.kl("refresh")
    app.change("a", secret="second-secret")
    app.repository.kl("apply -recursive -auto-approve")
    (row,) = json.loads(app.kl("drift -json").out)
    fields = [change["path"] for change in row["changes"]]
    assert (row["drift_kind"], fields) == ("changed", ["policy", "secret"])


@pytest.mark.costly
@pytest.mark.parametrize("repository", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_an_encrypted_plan_lists_it(app):
    app.repository.terraform.variables["TF_ENCRYPTION"] = """
        key_provider "pbkdf2" "k" { passphrase = "correct-horse-battery-staple" }
        method "aes_gcm" "m" { keys = key_provider.pbkdf2.k }
        plan { method = method.aes_gcm.m }
    """
    app.create(item("a"), item("reverted"))
    app.change("a", policy="open")
    app.change("reverted", size=2)
    app.repository.kl("apply -recursive -auto-approve")
    assert app.drift() == {"a": ("changed", "policy")}


@pytest.mark.costly
@pytest.mark.opentofu
def test_an_expired_rotation_is_planned_after_a_refresh(repository, service):
    install_providers(repository.terraform, "time")
    rotation = 'resource "time_rotating" "a" { rotation_days = 30 }'
    repository.root("app", f'{rotation}\nR "b" {{ triggers_replace = time_rotating.a.id }}')
    repository.apply()
    backend = service.backend(f"{repository.prefix}/app")
    document = backend.get().json()
    [stored] = (each for each in document["resources"] if each["type"] == "time_rotating")
    stored["instances"][0]["attributes"]["rotation_rfc3339"] = "2020-01-01T00:00:00Z"
    assert backend.post(document | {"serial": document["serial"] + 1}).is_success
    done = repository.kl("refresh -recursive")
    assert "not confirmed" not in done.out
    assert repository.plan().table == {"app": ("changes", "1 to replace, 1 to create")}


ENCRYPTED_PLANS = """
terraform {
  encryption {
    key_provider "pbkdf2" "k" {
      passphrase = "a-passphrase-for-this-test"
      iterations = 200000
    }
    method "aes_gcm" "m" { keys = key_provider.pbkdf2.k }
    plan { method = method.aes_gcm.m }
  }
}
"""


@pytest.mark.costly
@pytest.mark.parametrize("repository", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_drift_in_an_encrypted_plan_reaches_its_dependents(app):
    app.create(
        ENCRYPTED_PLANS,
        item("a", "lifecycle { ignore_changes = [size] }"),
        'R "edited" { input = [disk_item.a.size, "old"] }',
        'R "unedited" { input = disk_item.a.size }',
        *(f'R "idle{number}" {{}}' for number in range(20)),
    )
    app.kl("plan -changed -refresh")
    app.change("a", size=2)
    app.repository.edit("app/main.tf", '"old"', '"new"')
    done = app.kl("apply -changed -auto-approve")
    assert is_native(done.err)
    assert "terraform_data.unedited: Modifications complete" in done.out
    app.repository.plain("app", "plan", "-refresh=false", "-detailed-exitcode")


@pytest.mark.costly
def test_an_apply_that_recreates_a_kept_object_ends_its_finding(app):
    app.create(item("only"))
    (app.disk / "only.json").unlink()
    app.kl("refresh")
    assert app.drift() == {"only": ("deleted",)}
    done = app.kl("apply -auto-approve")
    assert "the apply stored" not in done.out + done.err
    assert app.drift() == {}


@pytest.mark.costly
def test_a_refresh_finds_what_a_plain_apply_has_stored(app):
    app.create(item("opened"), item("adopted"))
    app.kl("refresh")
    for name in ("opened", "adopted"):
        app.change(name, policy="open")
    app.repository.edit("app/main.tf", 'name = "adopted"', 'name = "adopted"\npolicy = "open"')
    app.repository.terraform(f"-chdir={app.repository.top}/app", "apply", "-auto-approve")
    app.kl("refresh")
    assert app.drift() == {"opened": ("changed", "policy")}
    assert app.left_by_plans() == {"opened"}
