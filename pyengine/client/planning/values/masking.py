"""Have the server mask the values of a plan, and compare them with the reviewed ones."""

import dataclasses
import hashlib
import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import msgspec
from msgspec import Raw, Struct
from msgspec.structs import asdict, replace

from pyengine.client.configuration.cutting.cut import find_encryption
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.values.committed_words import find_committed_words
from pyengine.client.planning.values.diff import Attributes, ChangeValues
from pyengine.client.planning.values.exposure import Exposure, MoreSecrets, Previewed
from pyengine.client.planning.values.unknown import planned_attributes
from pyengine.client.policies.plan_json import (
    Change,
    Json,
    PlanJson,
    ResourceChange,
    decode_values,
    parse_plan,
)
from pyengine.client.policies.plans import (
    compact,
    encode_plan,
    identify,
    is_change,
    marked_parts,
)
from pyengine.client.terraform.plan import Plan
from pyengine.client.text import encode_json
from pyengine.text.wording import listed

# Data sources that compose a document, and return their arguments unchanged.
COMPOSING: Final = (
    "_policy_document",
    "google_iam_policy",
    "cloudinit_config",
    "template_file",
    "null_data_source",
)


class Bound(Struct, frozen=True):
    """The values to which a review binds one object."""

    # The old values of the attributes that are the reason for the change.
    before: Attributes
    after: Attributes
    # The setting unbound_attributes at the time of the review.
    unbound: list[str]
    digests: dict[str, str]
    old_digests: dict[str, str]
    word_digests: dict[str, Attributes]


class Unreviewed(Struct, frozen=True):
    """A planned value that is not the reviewed one. Both are masked."""

    path: str
    reviewed: Json = None
    planned: Json = None
    # The attribute at `path` has another digest. Neither value is given then.
    is_masked: bool = False


class _Secrets(Struct, frozen=True):
    """The root variables that are secrets, and the changed outputs that contain one."""

    variables: list[str]
    outputs: list[str]


class _Masked(Struct, frozen=True):
    """An element of the result of kl.plan_values: an object, or the last one with the secrets."""

    values: ChangeValues | None = None
    unreviewed: list[Unreviewed] = []
    secrets: _Secrets | None = None


@dataclass(frozen=True)
class PlanValues:
    """The masked values of a plan."""

    changes: list[ChangeValues] = field(default_factory=list)
    # By the address of their object.
    unreviewed: dict[str, list[Unreviewed]] = field(default_factory=dict)
    # The root module's outputs that may pass on a secret.
    secret_outputs: set[str] = field(default_factory=set)
    # The names of the variables and upstream outputs that are unmarked secrets, or still unknown.
    secret_inputs: set[str] = field(default_factory=set)
    unknown_inputs: set[str] = field(default_factory=set)
    plan_json: PlanJson = field(default_factory=lambda: PlanJson(""), repr=False)
    # The sensitive outputs that the plan has read, which an instance key must not show.
    secrets: list[object] = field(default_factory=list, repr=False)
    # Why `changes` is empty although the plan has some, if so.
    omission: str | None = None
    # For a reviewer, about the values that are left out.
    notices: list[str] = field(default_factory=list)


def read_values(
    root: RootModule,
    plan: Plan,
    show: Callable[[], bytes],
    *,
    flags: Sequence[str],
    previewed: Previewed | None = None,
    more_secrets: MoreSecrets = None,
    review_id: str = "",
    bounds: Mapping[str, Bound] | None = None,
) -> PlanValues:
    """Return the values of a plan's changes. `show` returns the plan, made with `flags`, as JSON.

    With `review_id`, the server binds the masked values. An apply adds that review's `bounds`.
    """
    if not (plan.changes or plan.invocations) and bounds is None:
        return PlanValues()
    previewed, bounds = previewed or Previewed(), bounds or {}
    if omission := _find_omission(root):
        result = _omit_values(plan, omission)
        return _with_inputs(result, root, plan, show, previewed) if review_id else result

    plan_json = parse_plan(show(), "the plan")
    exposure = Exposure(root, plan, plan_json, previewed, more_secrets)
    resources = list(_reviewable(plan_json, bounds))
    committed = find_committed_words(root, flags, resources)
    objects = []
    for resource in resources:
        after = planned_attributes(
            resource, root.configuration, has_unknown_provider=previewed.has_unknown_provider
        )
        words = {"committed_words": sorted(committed.get(resource.address, ()))}
        objects.append(_describe(resource, after, exposure, bounds) | words)
    secrets = exposure.secrets + exposure.own_secrets
    encoded = replace(
        encode_plan(plan_json, objects, root.state.name, root.state.slice_name, previewed.secrets),
        read_secrets=Raw(encode_json(secrets)),
        variables=Raw(encode_json(exposure.variables)),
        checksums=Raw(
            encode_json(_sha1_checksums(plan_json, secrets, previewed.secrets, exposure.variables))
        ),
        review_id=review_id,
    )
    response = root.invocation.connections.use_server(
        root.settings, lambda server: server.plan_values(compact(encoded))
    )
    return _result_of(response, plan, plan_json, exposure)


def _omit_values(plan: Plan, omission: str) -> PlanValues:
    outputs = {change.node.name for change in plan.changes if change.node.kind == "output"}
    notice = f"no values are shown, because {omission}"
    return PlanValues(secret_outputs=outputs, omission=omission, notices=[notice])


def _with_inputs(
    result: PlanValues,
    root: RootModule,
    plan: Plan,
    show: Callable[[], bytes],
    previewed: Previewed,
) -> PlanValues:
    """Add the plan's inputs, which a review binds without sending them to the server."""
    result = dataclasses.replace(result, plan_json=parse_plan(show(), "the plan"))
    if not root.configuration.unreadable:
        exposure = Exposure(root, plan, result.plan_json, previewed, None)
        result.secret_inputs.update(exposure.secret_inputs)
        result.unknown_inputs.update(exposure.unknown_inputs)
    return result


def _result_of(response: bytes, plan: Plan, plan_json: PlanJson, exposure: Exposure) -> PlanValues:
    entries = msgspec.convert(decode_values(response), list[_Masked])
    found = entries[-1].secrets if entries else None
    assert found is not None
    result = PlanValues(
        secret_outputs=exposure.outputs.union(found.outputs),
        secret_inputs=exposure.secret_inputs.union(f"var.{name}" for name in found.variables),
        unknown_inputs=exposure.unknown_inputs,
        plan_json=plan_json,
        secrets=exposure.secrets,
    )
    if actions := listed(sorted(set(plan.invocations))):
        result.notices.append(f"the arguments of {actions} are not shown")
    for entry in entries:
        if entry.values:
            result.changes.append(entry.values)
            if entry.unreviewed:
                result.unreviewed[entry.values.address] = entry.unreviewed
    return result


def _find_omission(root: RootModule) -> str | None:
    """Say why the server must not see the values, or why kl cannot follow the secrets."""
    if unreadable := root.configuration.unreadable:
        return f"kl cannot read {unreadable[0]}"
    configuration = root.configuration
    settings = os.environ.get("TF_ENCRYPTION", "") if configuration.is_tofu else ""
    is_in_files = configuration.fact(Node("", "terraform.encryption"), "plan") is not None
    if is_in_files or re.search(r"\bplan\b", settings):
        return "its plans are encrypted"
    return find_encryption(configuration)


def _sha1_checksums(plan: PlanJson, *more: object) -> list[str]:
    """Hash the secrets of a plan with the one function that PostgreSQL lacks."""
    secrets = list(more)
    for change in (resource.change for resource in plan.resource_changes):
        secrets += marked_parts(change.before, change.before_sensitive)
        secrets += marked_parts(change.after, change.after_sensitive)
    for secret in secrets:  # the list grows during the loop
        if isinstance(secret, dict | list | tuple):
            secrets += secret.values() if isinstance(secret, dict) else secret
    texts = {secret for secret in secrets if secret and isinstance(secret, str)}
    return [hashlib.sha1(text.encode(), usedforsecurity=False).hexdigest() for text in texts]


def _reviewable(plan: PlanJson, bounds: Mapping[str, Bound]) -> Iterator[ResourceChange]:
    """Yield the changes, and the objects that a review has bound.

    A data source that is read during the apply counts, too. Its arguments may be all that a
    reviewer can see of a policy, whose text is unknown until then.
    """
    unseen = set(bounds)
    for resource in plan.resource_changes:
        if is_change(resource) or _is_deferred(resource) or resource.address in bounds:
            unseen.discard(resource.address)
            yield resource

    # After an upstream apply, the plan itself can read such a data source.
    for read in plan.prior_resources():
        if read.address in unseen and read.mode == "data" and read.type.endswith(COMPOSING):
            change = Change(("read",), after=read.values, after_sensitive=read.sensitive_values)
            yield ResourceChange(read.address, "data", read.type, "", change)


def _is_deferred(resource: ResourceChange) -> bool:
    """The data source of a check has a read in every plan, with a result that no object can use."""
    return (
        resource.change.actions == ("read",)
        and resource.type != "terraform_remote_state"
        and resource.action_reason != "read_because_check_nested"
    )


def _describe(
    resource: ResourceChange,
    after: Attributes | None,
    exposure: Exposure,
    bounds: Mapping[str, Bound],
) -> dict[str, Json]:
    """Return an object as kl.plan_values reads it."""
    change = resource.change
    described = replace(
        identify(resource, is_exact=True),
        actions=change.actions,
        is_import=change.importing is not None,
        before=change.before,
        after=Raw(encode_json(after)),
    )
    shown = exposure.of(resource)
    return asdict(described) | {
        "shown_before": shown.before,
        "shown_after": shown.after,
        "had_upstream": shown.had_upstream,
        "reviewed": bounds.get(resource.address),
    }
