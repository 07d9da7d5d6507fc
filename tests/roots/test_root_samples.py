"""An unedited root checks its provider's account in its only plan, with the same result."""

import json
import shutil

import pytest

from tests.support.clouds.disk import App, item, use_account
from tests.support.modules.scoped_plans import install_providers
from tests.support.states.documents import lock_info

LOOKUP = """
data "terraform_remote_state" "lookup" {
  backend = "local"
  config  = { path = "../../lookup.tfstate" }
}
"""
UNCHANGED = "1 root: 1 unchanged"
SIZE = "data.terraform_remote_state.lookup.outputs.size"
LOOP = 'resource "disk_item" "each" {\ncount = 3\nname = "n${count.index}"\n}'
# The sample of the alias needs a provider whose settings read the sample of the default one.
STACKED = """
provider "disk" { alias = "inner" }
provider "tls" {
  proxy { url = "http://127.0.0.1:1/${disk_item.a.name}" }
}
resource "tls_private_key" "key" { algorithm = "ED25519" }
""" + item("inner", "provider = disk.inner\ndepends_on = [tls_private_key.key]")


def _publish(repository, size):
    outputs = {"size": {"value": size, "type": "number"}}
    document = {"version": 4, "serial": size, "lineage": "lookup", "outputs": outputs}
    (repository.terraform.folder / "lookup.tfstate").write_text(json.dumps(document))


def _settled(repository, *blocks):
    """Create a root that every run plans, since it has a data source."""
    _publish(repository, 1)
    repository.write(".kl.toml", 'assume_unchanged = ["disk_item"]')
    app = App(repository)
    app.create(LOOKUP, *blocks)
    repository.plan("-refresh")
    return app


def _plans(done):
    return done.runs["app"].count("plan")


@pytest.mark.costly
def test_one_plan_proves_the_account_and_an_empty_one_stops_the_apply(repository):
    _settled(repository, item("a"), item("b"))
    done = repository.plan("-refresh -explain")
    assert _plans(done) == 1
    assert "disk_item.a: it shows that its provider reaches the right account" in done.out
    assert "disk_item.b" not in done.out

    other = use_account(repository.terraform, "other")
    done = repository.apply(code=1)
    assert done.results == {"app": "stopped"}
    assert "the credentials are probably for another account" in done.out
    assert not list(other.iterdir())


@pytest.mark.costly
def test_the_drift_of_a_sample_is_named_but_does_not_enter_the_plan(repository):
    reader = 'R "reader" { input = disk_item.a.policy }'
    app = _settled(repository, item("a"), item("b"), reader)

    app.change("a", etag="2")  # nothing reads it
    done = repository.apply()
    assert UNCHANGED in done.out
    assert _plans(done) == 1
    assert "outside Terraform" not in done.out

    def assert_only_named():
        done = repository.apply()
        assert UNCHANGED in done.out
        assert "disk_item.a changed outside Terraform" in done.out

    app.change("a", policy="open")  # only the reader would change
    assert_only_named()
    app.change("a", size=5)
    assert_only_named()
    (app.disk / "a.json").unlink()
    assert_only_named()


@pytest.mark.costly
@pytest.mark.parametrize("reader", ["a", "b"], ids=["the sample", "another block"])
def test_new_values_of_a_data_source_are_applied(repository, reader):
    # Both blocks have the same dependencies, so the first one is the sample.
    sizes = {name: SIZE if name == reader else f"min({SIZE}, 1)" for name in "ab"}
    app = _settled(repository, *(item(name).replace("1", size) for name, size in sizes.items()))
    assert "disk_item.a: it shows" in repository.plan("-refresh -explain").out

    _publish(repository, 2)
    assert repository.apply().table == {"app": ("applied", "1 to update")}
    assert json.loads((app.disk / f"{reader}.json").read_text())["size"] == 2


@pytest.mark.costly
def test_a_loop_is_not_read_whole_as_a_sample(repository):
    _settled(repository, LOOP)
    done = repository.plan("-refresh")
    assert "Refreshing state" not in done.out
    assert _plans(done) == 2


@pytest.mark.costly
def test_a_block_with_one_instance_can_be_the_sample(repository):
    app = _settled(repository, *(item(name, "count = 1") for name in "abc"), item("global"))
    done = repository.plan("-refresh -explain")
    assert "disk_item.a: it shows" in done.out
    assert _plans(done) == 1

    # In another region, only the global object is there.
    other = use_account(repository.terraform, "other")
    shutil.copy(app.disk / "global.json", other)
    assert repository.plan("-refresh").table == {"app": ("changes", "3 to create")}


@pytest.mark.costly
def test_a_sample_that_prevents_a_cut_does_not_widen_the_plan(repository):
    install_providers(repository.terraform, "tls")
    chain = [f'R "c{n + 1}" {{ input = T.c{n}.output }}' for n in range(7)]
    app = _settled(
        repository, item("a"), item("b"), STACKED, f'R "c0" {{ input = {SIZE} }}', *chain
    )
    app.change("b", size=5)
    _publish(repository, 2)
    assert repository.apply().table == {"app": ("applied", "8 to update")}


@pytest.mark.costly
def test_a_sample_that_cannot_be_read_fails_the_plan(repository):
    app = _settled(repository, item("a"))
    (app.disk / "a.json").unlink()
    (app.disk / "a.json").mkdir()
    for done in (repository.plan("-refresh", code=1), repository.apply(code=1)):
        assert done.results == {"app": "failed"}
        assert "could not read disk_item.a to check the account" in done.out
        assert "-accept-deletions" not in done.out


@pytest.mark.costly
def test_a_root_is_not_called_unchanged_under_the_lock_of_an_apply(repository, service):
    _settled(repository, item("a"))
    assert service.backend(f"{repository.prefix}/app").lock(lock_info("held")).status_code == 200
    assert repository.plan("-refresh", code=1).results == {"app": "failed"}
    assert UNCHANGED in repository.plan("-refresh -lock=false").out
