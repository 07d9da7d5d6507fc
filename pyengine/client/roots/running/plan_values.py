"""Pass the values of a root's plan on to the review, -plan-json and the policies."""

from collections.abc import Callable, Sequence

from pyengine.client.notices import as_warning
from pyengine.client.planning.guards.policies import prepare_plan
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reporting.change_records import addresses_in
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.values.exposure import Previewed
from pyengine.client.planning.values.masking import PlanValues, read_values
from pyengine.client.policies.checking import stored_policies
from pyengine.client.roots.outcome import RootOutcome
from pyengine.client.roots.reviewing.free_inputs import bind_inputs
from pyengine.client.roots.reviewing.hidden_arguments import find_hidden_arguments
from pyengine.client.roots.reviewing.plan_json import write_plan
from pyengine.client.roots.reviewing.sealed_values import seal
from pyengine.client.roots.reviewing.secret_outputs import SecretOutputs
from pyengine.client.roots.reviewing.unbound_updates import has_only_unbound_updates
from pyengine.client.roots.running.work import RootTask
from pyengine.client.terraform.masking import mask_keys
from pyengine.client.terraform.plan_values import read_plan_values


def needs_json(task: RootTask, module: RootModule) -> bool:
    """Return whether anything asks for the values of a plan."""
    return (
        bool(task.options.out) or _looks_for_unbound(task, module) or _needs_schemas(task, module)
    )


def read_json(task: RootTask, module: RootModule, last: Round, show: Callable[[], bytes]) -> bytes:
    """Return a plan as JSON. `show` runs Terraform, unless the plan file has all that is needed."""
    if _needs_schemas(task, module):
        return show()
    return read_plan_values(last.run.plan, last.plan) or show()


def _looks_for_unbound(task: RootTask, module: RootModule) -> bool:
    """Return whether updates of only `unbound_attributes` must be told from other changes."""
    return task.options.verify and bool(module.settings.unbound_attributes)


def _needs_schemas(task: RootTask, module: RootModule) -> bool:
    """Return whether the run shows values, or depends on which of them are sensitive."""
    options = task.options
    return bool(
        task.request.with_values
        or options.plan_json
        or (options.out and (module.configuration.unreadable or not options.binds_secrets))
        or stored_policies(module.invocation, module.settings)
    )


def add_values(
    task: RootTask,
    module: RootModule,
    outcome: RootOutcome,
    last: Round,
    show: Callable[[], bytes],
    previewed: Previewed,
) -> list[str]:
    """Give an outcome its values, its inputs and its masked addresses. Return the notices."""
    notices, secrets = [], list(previewed.secrets)
    if task.request.with_values or task.options.out:
        values = read_values(
            module,
            last.plan,
            show,
            flags=task.request.flags,
            previewed=previewed,
            more_secrets=SecretOutputs(module, task).of,
            review_id=task.options.review_id,
        )
        outcome.secret_outputs = values.secret_outputs
        secrets += values.secrets
        if task.request.with_values:
            outcome.values = values.changes
            notices += values.notices
        if task.options.out and outcome.changes:
            notices += _bind(task, module, outcome, last, values)

    if _looks_for_unbound(task, module) and has_only_unbound_updates(
        module, last.plan, show, task.request.flags, previewed
    ):
        outcome.has_only_unbound_updates = True
        outcome.detail += ", only in unbound_attributes"

    outcome.masked_addresses = mask_keys(addresses_in(outcome.changes), secrets)
    if outcome.masked_addresses and task.options.out:
        notices.append(
            as_warning("a for_each key is a sensitive output, and is in the review file")
        )
    return notices


def _bind(
    task: RootTask, module: RootModule, outcome: RootOutcome, last: Round, values: PlanValues
) -> list[str]:
    """Give an outcome all that bounds the apply of its changes. Return the notices."""
    key = task.options.review_keys[task.root]
    if not task.request.with_values:
        outcome.sealed_values = seal(values.changes, key)
    outcome.hidden_arguments = find_hidden_arguments(module.configuration, last.plan, values)
    return bind_inputs(task, module, outcome, values, key)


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
