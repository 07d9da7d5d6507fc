"""Pass the values of a root's plan on to -values, -plan-json and the policies."""

from collections.abc import Callable, Sequence

from pyengine._workflows.notices import as_warning
from pyengine._workflows.planning.guards.policies import prepare_plan
from pyengine._workflows.planning.preparing.root_module import RootModule
from pyengine._workflows.planning.reporting.summary import addresses_in
from pyengine._workflows.planning.rounds.one_round import Round
from pyengine._workflows.planning.values.exposure import Previewed
from pyengine._workflows.planning.values.masking import read_values
from pyengine._workflows.roots.outcome import RootOutcome
from pyengine._workflows.roots.reviewing.free_inputs import bind_inputs
from pyengine._workflows.roots.reviewing.plan_json import write_plan
from pyengine._workflows.roots.reviewing.secret_outputs import SecretOutputs
from pyengine._workflows.roots.running.work import RootTask
from pyengine._workflows.terraform.masking import mask_keys


def add_values(
    task: RootTask,
    module: RootModule,
    outcome: RootOutcome,
    last: Round,
    show: Callable[[], bytes],
    previewed: Previewed,
) -> list[str]:
    """Give an outcome the values for -values, and its masked addresses. Return the notices."""
    notices, secrets = [], list(previewed.secrets)
    if task.request.with_values:
        values = read_values(
            module,
            last.plan,
            show,
            previewed=previewed,
            more_secrets=SecretOutputs(module, task).of,
            review_id=task.options.review_id,
        )
        outcome.values, outcome.secret_outputs = values.changes, values.secret_outputs
        notices += values.notices
        secrets += values.secrets
        key = task.options.review_keys.get(task.root)
        if key and not values.omission:
            notices += bind_inputs(task, module, outcome, values, key)

    outcome.masked_addresses = mask_keys(addresses_in(outcome.changes), secrets)
    if outcome.masked_addresses and task.options.out:
        notices.append(
            as_warning("a for_each key is a sensitive output, and is in the review file")
        )
    return notices


def pass_on_json(
    task: RootTask,
    module: RootModule,
    outcome: RootOutcome,
    last: Round,
    show: Callable[[], bytes],
    secrets: Sequence[object] = (),
) -> None:
    """Give the plan's JSON to -plan-json and to the policies, if they need it."""
    if directory := task.options.plan_json:
        write_plan(directory, task.root, show())
    plan = prepare_plan(module, last.plan, show, secrets)
    is_preview = outcome.plan == "preview"
    outcome.policy_plan = plan.marked(is_preview=True) if plan and is_preview else plan
