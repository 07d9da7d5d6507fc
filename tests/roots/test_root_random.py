"""Random repositories: the preview is what the ordered apply does, and nothing else is planned."""

import os
import random
import re
from dataclasses import dataclass, field

import pytest

from tests.support.monorepo import summarized

pytestmark = pytest.mark.slow

_FIRST = int(os.environ.get("KL_TEST_SEED", "1000"))
SEEDS = range(_FIRST, _FIRST + int(os.environ.get("KL_TEST_REPOSITORIES", "2")))
ROOTS = 7
MODULE = 'variable "v" {}\nR "inner" { input = [var.v, "%s"] }\noutput "v" { value = var.v }'


@dataclass
class Model:
    """A root. reads: pairs of an earlier root and its output, each with a way to use it."""

    name: str
    reads: list[tuple[str, str, str]]
    uses_module: bool
    values: dict[str, int] = field(default_factory=lambda: dict.fromkeys(EDITS, 1))

    def text(self):
        values = self.values
        lines = [f"READ({name})" for name in sorted({name for name, _, _ in self.reads})]
        passed = []
        for number, (name, output, way) in enumerate(self.reads):
            value = f"O.{name}.{output}"
            if output == "keys":
                lines.append(f'R "r{number}" {{ for_each = {value} }}')
            elif way == "pass":
                passed.append(value)
            elif way == "constant":  # unknown in a preview, but the same after the apply
                lines.append(f'R "r{number}" {{ input = length(jsonencode({value})) > 0 }}')
            else:
                lines.append(f'R "r{number}" {{ {way} = {value} }}')
        if self.uses_module:
            lines.append('module "m" {\nsource = "../modules/m"\nv = 1\n}')
        return "\n".join([
            *lines,
            f'R "own" {{ triggers_replace = {values["id"]} }}',
            f'R "private" {{ input = {values["private"]} }}',
            'output "id" { value = T.own.id }',
            f'output "text" {{ value = "t{values["text"]}" }}',
            f'output "keys" {{ value = toset(["k", "k{values["keys"]}"]) }}',
            f'output "passed" {{ value = {{ all = [{", ".join(passed)}], name = "n" }} }}',
        ])  # fmt: skip


EDITS = ("id", "text", "keys", "private")


def generate(rng):
    names, models = [f"r{number}" for number in rng.sample(range(ROOTS), ROOTS)], {}
    for name in names:
        outputs = ("id", "text", "keys", "passed", "passed.name")
        ways = ("input", "triggers_replace", "pass", "pass", "constant")
        reads = [
            (rng.choice(list(models)), rng.choice(outputs), rng.choice(ways))
            for _ in range(rng.randint(1, 3) if models else 0)
        ]
        models[name] = Model(name, reads, rng.random() < 0.3)
    return models


def affected(models, edits):
    """Return the roots that must be planned, and the outputs that change, from the model alone."""
    planned = {name for name, _ in edits}
    changed = {(name, what): what == "id" for name, what in edits}  # with whether it is unknown
    for model in models.values():
        for name, output, way in model.reads:
            if (read := (name, output.partition(".")[0])) in changed:
                planned.add(model.name)
                if way == "pass" and output not in ("keys", "passed.name"):
                    changed[model.name, "passed"] = (
                        changed.get((model.name, "passed")) or changed[read]
                    )
    return planned, changed


@pytest.mark.parametrize("seed", SEEDS)
def test_random_repository(repository, seed):
    rng = random.Random(seed)
    models = generate(rng)
    repository.write("modules/m/main.tf", MODULE % "one")
    for model in models.values():
        repository.root(model.name, model.text())
    repository.settle()

    first = list(models)[: ROOTS // 2]
    read = [(n, o) for model in models.values() for n, o, _ in model.reads if o in EDITS]
    edits = {rng.choice(read), (rng.choice(first), rng.choice(EDITS))}
    for name, what in edits:
        models[name].values[what] += 1
        repository.root(name, models[name].text())
    if rng.random() < 0.3:
        repository.write("modules/m/main.tf", MODULE % "two")
        edits |= {(name, "module") for name, model in models.items() if model.uses_module}
    expected, changed = affected(models, edits)

    paths = [repository.terraform.folder / name for name in ("plan.md", "apply.md")]
    done = repository.plan(f"-summary {paths[0]}")
    skipped = re.search(r"\((\d+) skipped\)", done.out)
    assert (done.planned, int(skipped[1]) if skipped else 0) == (expected, ROOTS - len(expected))
    repository.apply(f"-summary {paths[1]}")
    previewed, applied = (
        {
            (root, address): action
            for root, rows in summarized(path).items()
            for address, action in rows.items()
        }
        for path in paths
    )
    assert applied.items() <= previewed.items()
    assert applied
    assert previewed.keys() - applied.keys() == {
        (model.name, f"terraform_data.r{number}")
        for model in models.values()
        for number, (name, output, way) in enumerate(model.reads)
        if way == "constant" and changed.get((name, output))
    }
    for name in models:
        assert "No changes." in repository.plain(name, "plan")
