"""Compare kl's readings of random expressions with Terraform's values before and after an edit."""

import os

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.demands import Part
from pyengine.client.configuration.graph.value_flow import INSTANCES, Read, ValueFlow
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.tracing.definitions import Definitions
from pyengine.client.configuration.values.tracing.files import Files
from pyengine.client.configuration.values.tracing.scopes import Scope
from pyengine.client.configuration.values.tracing.traced import is_complete, plain
from pyengine.client.planning.reverts.shared_values import Hasher, hash_values
from tests.support.modules.console import agrees
from tests.support.modules.edited_data import (
    EDITS,
    FORMS,
    TYPED_FORMS,
    checkouts,
    random_block,
    terraform_values,
)
from tests.support.modules.expressions import Expressions
from tests.support.states.shared_values import differences

pytestmark = pytest.mark.variant

FIRST_SEED = int(os.environ.get("KL_TEST_SEED", "1000"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("KL_TEST_EVALUATIONS", "1")))
BLOCKS = 250


def changed_instances(before, after):
    """Return the instances that both versions have, with different values."""
    both = (before or {}).keys() & (after or {}).keys()
    return sorted(key for key in both if repr(before[key]) != repr(after[key]))


def as_strings(value):
    if isinstance(value, dict):
        return {key: as_strings(inner) for key, inner in value.items()}
    return list(map(as_strings, value)) if isinstance(value, list) else str(value).lower()


def changed_paths(before, after, path=()):
    """Yield the keys that lead to each difference, up to the first list."""
    if isinstance(before, dict) and isinstance(after, dict):
        for key in before.keys() | after.keys():
            yield from changed_paths(before.get(key, ()), after.get(key, ()), (*path, key))
    elif repr(before) != repr(after):
        yield path


def traced_value(checkout, form, expression):
    definitions = Definitions(checkout, checkout.variables)
    scope = Scope(checkout, definitions, Files(checkout, checkout.directory))
    if form == "module":
        scope = scope.called(Node("", "module.m"), None)
    return plain(scope.evaluator.value(terms.parse(expression)))


def is_noticed(before, after, address):
    hashes = (
        hash_values(checkout, checkout.variables, Hasher(b"key"), written=[address])
        for checkout in (before, after)
    )
    found = differences(*hashes)
    assert "cannot trace" not in str(found), address
    return bool(found)


def flow_from_resources(directory, blocks, names):
    """Return the backward analysis of the blocks, with each part of the data as a resource's."""
    root = checkouts(directory, "json", blocks)(0).directory
    fields = "".join(f"{name} = t.data.{name}\n" for name in names if name != "hosts")
    resources = 'resource "t" "data" {}\nresource "t" "hosts" { for_each = {} }\n'
    (root / "c.tf").write_text(f"{resources}locals {{\nc = {{\nhosts = t.hosts\n{fields}}}\n}}\n")
    return ValueFlow(Checkout(root))


def is_read(reads, path):
    """Return whether the backward analysis has found a part of the data."""
    block, path = ("t.hosts", path[2:]) if path[0] == "hosts" else ("t.data", path)
    paths = [read.path for read in reads if isinstance(read, Read) and read.node.key == block]
    if not path:  # the keys of the instances
        return bool(paths)
    return any(each[: len(path)] == path[: len(each)] for each in paths if each != INSTANCES)


class Batch:
    """Random blocks over one form of the data, with Terraform's values in each version."""

    def __init__(self, terraform, directory, form, seed):
        expressions = Expressions(seed * len(FORMS) + FORMS.index(form))
        self.directory, self.form = directory, form
        self.blocks = [random_block(expressions) for _ in range(BLOCKS)]
        self.checkout = checkouts(directory / "versions", form, self.blocks)
        found = terraform_values(terraform, form, self.blocks)
        self.data = [data for data, *_ in found]
        # The instances of each block in each version. An invalid block has None.
        self.values = list(zip(*(values for _, *values in found), strict=True))
        self.valid = [number for number in range(BLOCKS) if self.values[number][0] is not None]
        # Each block and version in which an instance has another value than without an edit.
        self.changes = [
            (number, version, keys)
            for number in self.valid
            for version, values in enumerate(self.values[number])
            if (keys := changed_instances(self.values[number][0], values))
        ]

    def describe(self, number, version):
        values, edit = self.values[number], EDITS[version - 1] if version else "no edit"
        return f"{self.blocks[number]}: {values[0]}, and after {edit}: {values[version]}"


def wrong_values(batch):
    known = 0
    cases = [(number, 0) for number in batch.valid] + [change[:2] for change in batch.changes]
    cases = [case for case in cases if not batch.blocks[case[0]].repetition]
    for number, version in cases:
        ours = traced_value(batch.checkout(version), batch.form, batch.blocks[number].instances())
        known += is_complete(ours)
        if not agrees(ours, batch.values[number][version]):
            yield f"kl has {ours} for {batch.describe(number, version)}"
    assert known > len(cases) / 4


def edits_that_the_tracer_misses(batch):
    prefix = "module.m." if batch.form == "module" else ""
    for number, version, keys in batch.changes:
        for key in keys:
            address = f"{prefix}t.r{number}{key}".replace("${", "$${").replace("%{", "%%{")
            if not is_noticed(batch.checkout(0), batch.checkout(version), address):
                yield f"no hash of the instance {key} changes in {batch.describe(number, version)}"


def edits_that_the_backward_analysis_misses(batch):
    if batch.form in TYPED_FORMS:  # their data has no other source than the variable
        return
    flow = flow_from_resources(batch.directory / "flow", batch.blocks, batch.data[0])
    for number, version, _ in batch.changes:
        # An attribute has a fixed type, so no edit of it can convert another value.
        before, after = (as_strings(batch.values[number][each]) for each in (0, version))
        if not changed_instances(before, after):
            continue
        reads = flow.reads(Node("", f"t.r{number}"), Part(("input",)))
        paths = list(changed_paths(batch.data[0], batch.data[version]))
        if paths and not any(is_read(reads, path) for path in paths):
            yield f"no read is found in {batch.describe(number, version)}"


@pytest.mark.opentofu
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    "form", [FORMS[0], *(pytest.param(form, marks=pytest.mark.costly) for form in FORMS[1:])]
)
def test_no_edit_is_missed_and_no_value_is_wrong(folder, tmp_path, form, seed):
    batch = Batch(folder(), tmp_path, form, seed)
    faults = [
        *wrong_values(batch),
        *edits_that_the_tracer_misses(batch),
        *edits_that_the_backward_analysis_misses(batch),
    ]
    print(f"{len(batch.valid)} valid blocks, {len(batch.changes)} changes")
    assert not faults, "\n".join(sorted(faults, key=len)[:10])
    assert min(len(batch.changes), len(batch.valid)) > BLOCKS / 2
