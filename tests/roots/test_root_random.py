"""Random repositories: the preview is what the ordered apply does, and a review bounds an apply."""

import json
import os
import random
import re
from collections import Counter
from copy import deepcopy
from dataclasses import dataclass, field
from itertools import count

import pytest

from tests.support.states.state_changes import outside_of
from tests.support.teams.monorepo import summarized

pytestmark = pytest.mark.slow

_FIRST = int(os.environ.get("KL_TEST_SEED", "1000"))
SEEDS = range(_FIRST, _FIRST + int(os.environ.get("KL_TEST_REPOSITORIES", "2")))
ROOTS = 7
MODULE = 'variable "v" {}\nR "inner" { input = [var.v, "%s"] }\noutput "v" { value = var.v }'


@dataclass
class Model:
    """A root as the model knows it."""

    name: str
    # Each entry names an earlier root, one of its outputs, and a way to use that output.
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
            elif way == "key":  # no preview is possible while the value is unknown
                lines.append(f'R "r{number}" {{ for_each = toset([{value}]) }}')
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
            "moved {\nfrom = T.former\nto = T.private\n}",
            'output "id" { value = T.own.id }',
            f'output "text" {{ value = "t{values["text"]}" }}',
            f'output "keys" {{ value = toset(["k", "k{values["keys"]}"]) }}',
            f'output "passed" {{ value = {{ all = [{", ".join(passed)}], name = "n" }} }}',
        ])  # fmt: skip


EDITS = ("id", "text", "keys", "private")


def generate(rng, roots=ROOTS):
    names, models = [f"r{number}" for number in rng.sample(range(roots), roots)], {}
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


@pytest.mark.costly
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


# An interference may also change only the values of the reviewed changes.
OTHER_VALUES = re.compile("these values were not reviewed|these inputs differ|its plan lacks")


class Team:
    """A repository with a history, and what can happen between a review and its apply."""

    def __init__(self, repository, server, rng):
        self.repository, self.server, self.rng = repository, server, rng
        self.file = repository.terraform.folder / "review.json"
        self.flags = rng.choice(["-changed", "-changed", ""])
        self.models, self.commits, self.numbers = generate(rng, 4), [], count(2)
        self.counts = Counter()
        first, *_, last = self.models.values()
        if rng.random() < 0.3:
            last.reads.append((first.name, "id", "key"))
        repository.write("modules/m/main.tf", MODULE % "one")
        self.commit()

    def commit(self):
        self.commits.append(deepcopy(self.models))
        for model in self.models.values():
            self.repository.root(model.name, model.text())

    def any_root(self):
        return self.rng.choice(list(self.models))

    def edit(self):
        self.models[self.any_root()].values[self.rng.choice(EDITS)] = next(self.numbers)
        self.commit()

    def older_commit(self):
        """Check out a commit that is older than the applied one."""
        self.models = deepcopy(self.rng.choice(self.commits[:-2]))
        self.commit()

    def colleague(self):
        """Apply one root from another branch."""
        name = self.any_root()
        branch = deepcopy(self.rng.choice(self.commits[-2:])[name])
        branch.values[self.rng.choice(EDITS)] = next(self.numbers)
        self.repository.root(name, branch.text())
        self.repository.plain(name, "apply", "-auto-approve")
        self.repository.root(name, self.models[name].text())

    def drift(self):
        """Store what a refresh would: terraform_data has no remote object that could drift."""
        backend = self.backend(self.any_root())
        state, name = backend.get().json(), self.rng.choice(["own", "private"])
        block = next(each for each in state["resources"] if each["name"] == name)
        if attribute := self.rng.choice(["input", "triggers_replace", None]):
            block["instances"][0]["attributes"][attribute] = {"value": 0, "type": "number"}
        else:
            state["resources"].remove(block)
        assert backend.post(state | {"serial": state["serial"] + 1}).is_success

    def move(self):
        """No review has the result: a move back by the `moved` block, or a deletion."""
        target = f"terraform_data.{self.rng.choice(['former', 'stray'])}"
        self.repository.plain(self.any_root(), "state", "mv", "terraform_data.private", target)

    def backend(self, name):
        return self.server.backend(f"{self.repository.prefix}/{name}")

    def states(self):
        responses = {name: self.backend(name).get() for name in self.models}
        return {
            name: got.json() if got.status_code == 200 else {} for name, got in responses.items()
        }

    def review(self):
        self.repository.kl(f"plan -recursive {self.flags} -out {self.file}")
        return json.loads(self.file.read_text())

    def apply(self, review):
        """Apply the file, and check the bound. Return whether no root was stopped."""
        before = self.states()
        done = self.repository.client().attempt("apply", "-recursive", str(self.file))
        assert outside_of(review, before, self.states()) == []
        self.has_other_values = bool(OTHER_VALUES.search(done.out))
        assert done.exit_code == (1 if "review again" in done.out else 0), done.out + done.err
        return done.exit_code == 0

    def finish(self):
        """Review and apply without interference, until everything is applied."""
        for _ in self.models:
            review = self.review()
            is_applied = self.apply(review)
            if is_complete(review):
                assert is_applied
                self.counts["completely reviewed and applied"] += 1
            if is_applied:
                return
            self.counts["incomplete and stopped"] += 1
        pytest.fail("reviewing again does not finish the apply")

    def apply_despite(self, interfere):
        self.edit()
        review, reviewed = self.review(), self.commits[-1]
        interfere()
        before = self.states()
        is_applied, had_other_values = self.apply(review), self.has_other_values
        after = self.states()
        edited = [name for name in self.models if self.models[name] != reviewed[name]]
        assert [name for name in edited if before[name] != after[name]] == []
        if is_applied:
            assert not edited
            self.repository.kl("plan -recursive -detailed-exitcode")
            self.counts["applied despite interference"] += 1
            return
        # The changes that were left show whether there was a reason to stop.
        self.finish()
        if outside_of(review, after, self.states()):
            self.counts["stopped before a change outside the file"] += 1
        else:
            assert edited or had_other_values or not is_complete(review)


def is_complete(review):
    return all(root["result"] != "incomplete" for root in review["roots"])


@pytest.mark.costly
@pytest.mark.parametrize("seed", SEEDS)
def test_no_change_outside_the_review_is_applied(repository, service, seed):
    team = Team(repository, service, random.Random(seed))
    team.finish()
    # Two consecutive seeds have all five kinds.
    others = (team.edit, team.drift) if seed % 2 else (team.colleague, team.older_commit)
    for interfere in (team.move, *others):
        team.apply_despite(interfere)
    assert team.counts["completely reviewed and applied"] >= 2, team.counts
    assert team.counts["stopped before a change outside the file"] >= 1, team.counts
