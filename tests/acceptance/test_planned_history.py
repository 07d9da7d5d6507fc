"""The history of kl apply follows its plan, also where the state alone would mislead."""

import json

import pytest

from tests.support.modules.scoped_plans import install_providers, kl

pytestmark = pytest.mark.slow


def databases(**names):
    block = 'resource "postgresql_database" "{}" {{ name = "{}" }}\n'
    return "".join(block.format(*pair) for pair in names.items())


@pytest.fixture
def apply(terraform, postgresql, backend):
    """Apply a configuration with kl, and return the actions that the history has gained."""
    postgresql.configure(terraform)
    terraform("init")

    def run(text, *flags, code=0):
        ((before,),) = select(backend, "coalesce(max(version_no), 0)", "state_versions")
        terraform.write(text)
        done = kl(terraform).attempt("apply", "-auto-approve", *flags)
        assert done.exit_code == code, done.out + done.err
        condition = f"version_no > {before} and action is not null"
        return select(backend, "split_part(address, '.', 2), action", "resource_changes", condition)

    return run


def select(backend, columns, view, condition="true"):
    query = f"select {columns} from kl.{view} where state_name = %(name)s and {condition}"
    return sorted(backend.server.rows(query, name=backend.name))


def test_a_replacement_with_equal_attributes(apply, terraform, backend):
    apply(databases(orders="orders"))
    (first_seen,) = select(backend, "first_seen_at", "inventory")
    part = backend.slice("orders", "postgresql_database.orders")
    terraform.point_at(part.address)
    terraform("init", "-reconfigure")
    documents = backend.get().json(), part.get().json()

    actions = apply(databases(orders="orders"), "-replace=postgresql_database.orders")
    assert actions == [("orders", "replaced")]
    assert select(backend, "first_seen_at", "inventory")[0] > first_seen
    assert (backend.get().json(), part.get().json()) == documents  # with their serials
    history = kl(terraform)("state", "history", "postgresql_database.orders", "-json")
    assert json.loads(history)[0]["changed_parts"] == ["replaced"]
    kl(terraform)("verify")


@pytest.mark.costly
def test_renames_and_moves(apply):
    apply(databases(renamed="billing", a="stock", forced="mail"))
    forced = 'resource "postgresql_database" "forced" {\nname = "mail"\nconnection_limit = 5\n}\n'
    moved = "moved {\nfrom = postgresql_database.a\nto = postgresql_database.b\n}\n"
    text = databases(renamed="invoices", b="store") + forced + moved
    assert apply(text, "-replace=postgresql_database.forced") == [
        ("b", "moved"),
        ("forced", "replaced"),
        ("renamed", "updated"),
    ]


@pytest.mark.costly
def test_a_failed_apply_reports_no_replacement_that_it_has_not_reached(apply):
    apply(databases(orders="orders"))
    text = """
resource "postgresql_database" "failing" {
  name     = "failing"
  template = "missing"
}
resource "postgresql_database" "orders" {
  name       = "orders"
  depends_on = [postgresql_database.failing]
  lifecycle { create_before_destroy = true }
}
"""
    assert apply(text, "-replace=postgresql_database.orders", code=1) == []


@pytest.mark.costly
@pytest.mark.parametrize("flags", [[], ["-json"]])
def test_a_failed_apply_reports_the_replacements_that_it_has_reached(apply, flags):
    apply(databases(equal="orders", edited="stock", tainted="mail", later="logs"))
    text = """
resource "postgresql_database" "equal" { name = "orders" }
resource "postgresql_database" "edited" {
  name             = "stock"
  connection_limit = 5
}
resource "postgresql_database" "tainted" {
  name = "mail"
  provisioner "local-exec" { command = "false" }
}
resource "postgresql_database" "later" {
  name = "logs"
  lifecycle { create_before_destroy = true }
}
"""
    names = "equal", "edited", "tainted", "later"
    replace = [f"-replace=postgresql_database.{name}" for name in names]
    assert apply(text, *replace, *flags, code=1) == [
        ("edited", "replaced"),
        ("equal", "replaced"),
        ("tainted", "replaced"),
    ]


@pytest.mark.costly
def test_a_renamed_block_without_a_moved_block_is_no_move(terraform, backend):
    install_providers(terraform, "hashicorp/time")
    block = 'resource "time_static" "%s" { rfc3339 = "2020-01-01T00:00:00Z" }'
    for name in ("old", "new"):  # both objects have the same ID
        terraform.write(block % name)
        terraform("init")
        kl(terraform)("apply", "-auto-approve")
    assert select(backend, "address, action", "resource_changes", "version_no > 1") == [
        ("time_static.new", "added"),
        ("time_static.old", "removed"),
    ]
