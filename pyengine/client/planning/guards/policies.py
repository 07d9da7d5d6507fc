"""Run the stored policies on the plan of one root module.

Policies need the output of `show -json`, which starts the providers again. So kl runs that command
only if the plan changes an object, and the server has a policy.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from zipfile import ZipFile, is_zipfile

import msgspec

from pyengine.client.configuration.cutting.cut import find_encryption
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.installed import (
    MANIFEST,
    InstalledModule,
    write_installed,
)
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.policies.checking import (
    check_plans,
    enforced_policies,
    require_known,
    stored_policies,
)
from pyengine.client.policies.plans import StatePlan, read_plan, removal_plan
from pyengine.client.policies.report import PassedCheck, Report
from pyengine.client.terraform.plan import Plan


def check_plan(
    root: RootModule,
    plan: Plan,
    show: Callable[[], bytes],
    ignored: Collection[str],
    other_plans: Sequence[StatePlan] = (),
    *,
    is_for_apply: bool = True,
    saved: Path | None = None,
) -> Report:
    """Return the violations that a plan adds. `show` returns the plan as JSON.

    `saved` is the plan's file, if the checkout may differ from the one that has made it.
    """
    own = prepare_plan(root, plan, show, saved=saved)
    if own is None:
        return Report()
    plans = [own, *other_plans]
    mandatory = stored_policies(root.invocation, root.settings, only_mandatory=True)
    may_repeat = set(mandatory).difference(ignored)
    needs_lock = may_repeat or enforced_policies(root.invocation, root.settings)
    basis = read_basis(root) if is_for_apply and needs_lock else None
    report = check_plans(root.invocation, root.settings, plans, ignored)
    if basis is None or report.refusal:
        return report
    passed = [each.name for each in report.policies if each.has_passed]
    return replace(report, passed_check=PassedCheck(plans, ignored, basis, passed))


def read_basis(root: RootModule) -> str:
    """Return a value that changes whenever the result of a policy may."""
    return str(root.state.call("policy_basis", slice=root.state.slice_name))


def prepare_plan(
    root: RootModule,
    plan: Plan,
    show: Callable[[], bytes],
    secrets: Sequence[object] = (),
    *,
    saved: Path | None = None,
) -> StatePlan | None:
    """Return a plan in the form that policies need, or None if there is nothing to check."""
    if not (plan.managed and stored_policies(root.invocation, root.settings)):
        return None
    if find_encryption(root.configuration):  # the server must learn none of its values
        return replace(removal_plan([], root.state.name, root.state.slice_name), is_encrypted=True)
    state = root.state
    read = partial(read_plan, show(), state.name, state.slice_name, secrets=secrets)
    if saved is None or not is_zipfile(saved):
        return read(configuration=root.configuration)
    with TemporaryDirectory(prefix="kl-") as directory:
        return read(configuration=_unpack(saved, Path(directory), tofu=root.binary.is_tofu))


def require_known_names(root: RootModule, ignored: Collection[str]) -> None:
    """Raise `invalid_request` if the user ignores a policy that does not exist."""
    if ignored:
        require_known(ignored, stored_policies(root.invocation, root.settings))


def _unpack(plan: Path, directory: Path, *, tofu: bool) -> Configuration:
    """Return the configuration inside a plan file, which has each module as tfconfig/m-KEY."""
    with ZipFile(plan) as parts:
        names = [name for name in parts.namelist() if name.startswith("tfconfig/")]
        parts.extractall(directory, names)
        listed = msgspec.json.decode(parts.read("tfconfig/modules.json"))
    modules = [
        InstalledModule(module["Key"], module.get("Source", ""), f"../m-{module['Key']}")
        for module in listed
    ]
    (directory / MANIFEST).parent.mkdir()
    write_installed(directory, modules)
    return Configuration(directory / "tfconfig/m-", directory, tofu=tofu)
