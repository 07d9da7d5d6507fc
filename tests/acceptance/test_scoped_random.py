"""Random configurations: scoped plans agree with the full plan, and applying all leaves nothing."""

import os
import random
from collections import deque
from pathlib import Path

import pytest

from tests.support.modules.configurations import Configuration
from tests.support.modules.scoped_plans import (
    differences,
    full_plan,
    is_native,
    kl,
    needed,
    plan_scope,
)
from tests.support.modules.terraform import Folders, Terraform, programs
from tests.support.processes.time_limits import HOUR, MINUTE
from tests.support.servers.service import Server

pytestmark = [pytest.mark.slow, pytest.mark.opentofu]

_CONFIGURATIONS = int(os.environ.get("KL_TEST_CONFIGURATIONS", "150"))
_APPLY = ("-refresh=false", "-auto-approve", "-with-dependents")


def _edited(terraform: Terraform, seed: int) -> Configuration:
    """Apply a configuration, and edit its files."""
    opentofu = "tofu" in terraform.program[0]
    configuration = Configuration(seed, opentofu=opentofu)
    configuration.write(terraform.folder)
    terraform.apply()
    print(f"KL_TEST_SEED={seed}", *configuration.edit(), sep="\n")
    configuration.write(terraform.folder)
    return configuration


def _compare_plans(terraform: Terraform, seed: int, scopes: int) -> None:
    """Plan some scopes, each with at least one change."""
    _edited(terraform, seed)
    full = full_plan(terraform)
    chance = random.Random(seed)
    for _ in range(scopes):
        targets = {chance.choice(sorted(full.pending() or full.blocks()))}
        targets.update(chance.sample(sorted(full.blocks()), chance.randint(0, 2)))
        scope, scoped = plan_scope(terraform, full, *targets)
        assert differences(full, scope, scoped) == {}, sorted(scope)


def _apply_by_file(terraform: Terraform, seed: int) -> None:
    """Apply the edits of one file after the other, then what was removed."""
    configuration = _edited(terraform, seed)
    full = full_plan(terraform)
    files = deque((name, set[str]()) for name in configuration.files())
    turns = 0
    while files:
        name, targets = files.popleft()
        words = [f"-target={target}" for target in sorted(targets)]
        done = kl(terraform).attempt("apply", "-f", name, *words, *_APPLY)
        waiting = needed(done.err, full.pending() - targets)
        if done.exit_code == 0:
            assert is_native(done.err)
            again = waiting - full.removed()  # neighbours that were held
        else:
            again = waiting
            assert waiting, f"{name} {words}: {done}"
            targets |= waiting
        if again:
            files.append((name, targets))
        turns += 1
        assert turns < 50, f"{name} {words}: {done}"
    if removed := full_plan(terraform).pending():
        assert removed <= full.removed()
        words = [f"-target={target}" for target in sorted(removed)]
        done = kl(terraform).attempt("apply", *words, *_APPLY)
        assert done.exit_code == 0, done
        assert is_native(done.err)
    done = terraform.attempt("plan", "-refresh=false", "-detailed-exitcode")
    assert done.exit_code == 0, done.out


@pytest.mark.parametrize("seed", range(2))
def test_a_scoped_plan_says_what_a_full_plan_says(terraform: Terraform, seed: int) -> None:
    _compare_plans(terraform, seed, 1)


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(100, 101))
def test_applying_file_by_file_leaves_nothing(terraform: Terraform, seed: int) -> None:
    _apply_by_file(terraform, seed)


@pytest.mark.costly
@pytest.mark.parametrize("program", programs())
@pytest.mark.timeout(HOUR + _CONFIGURATIONS * 3 * MINUTE)
def test_many_random_configurations(service: Server, tmp_path: Path, program: str) -> None:
    first = int(os.environ.get("KL_TEST_SEED", "1000"))
    for seed in range(first, first + _CONFIGURATIONS):
        folder = Folders(tmp_path / str(seed), programs()[program])
        _compare_plans(folder(service.backend()), seed, 3)
        _apply_by_file(folder(service.backend()), seed)
