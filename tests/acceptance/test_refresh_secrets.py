"""Evaluating provider blocks leaves no secret behind, however it ends."""

import signal

import pytest

from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Workplace
from pyengine.client.refreshing.configured.provider_blocks import evaluate_blocks
from tests.support.modules.scoped_plans import kl

pytestmark = pytest.mark.slow

PROVIDER = 'provider["terraform.io/builtin/terraform"]'


@pytest.fixture
def evaluate(invocation, terraform, monkeypatch):
    """Evaluate a block with a secret. Its run stays, as it does when the server is unreachable."""
    terraform.apply('resource "terraform_data" "a" {}')

    def run(region='"eu"'):
        terraform.write(f'provider "terraform" {{\n  token = "s3cret"\n  region = {region}\n}}')
        for name, value in kl(terraform).environment().items():
            monkeypatch.setenv(name, value)
        root = RootModule.open(invocation, terraform.folder, terraform.folder)
        try:
            return evaluate_blocks(root, [PROVIDER], [])[PROVIDER]
        finally:
            left = [path.name for path in terraform.folder.glob(".terraform/kl/run-*/*")]
            root.runs.close()
            assert left == ["lock"]

    return run


def test_neither_files_nor_errors_have_the_values(evaluate):
    assert b"s3cret" in evaluate().config
    problem = evaluate('file("missing.txt")').problem
    assert "no file exists" in problem
    assert "s3cret" not in problem


@pytest.mark.parametrize("while_it_runs", [True, False])
def test_a_signal_stops_it(evaluate, monkeypatch, while_it_runs):
    """Terraform may finish its plan regardless of a signal."""
    plan = Workplace.plan

    def interrupted(self):
        plan(self)
        if while_it_runs:
            self._root.binary.interrupts.append(signal.SIGINT)
        else:
            self._root.state.status()  # a request has a handler of its own
            assert signal.getsignal(signal.SIGTERM) != signal.SIG_DFL
            signal.raise_signal(signal.SIGTERM)

    monkeypatch.setattr(Workplace, "plan", interrupted)
    before = signal.signal(signal.SIGTERM, lambda *_: pytest.fail("kl would end at once"))
    try:
        with pytest.raises(KeyboardInterrupt):
            evaluate()
    finally:
        signal.signal(signal.SIGTERM, before)
