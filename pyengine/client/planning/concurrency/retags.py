"""Recognize a *retag*: an update that changes only the values of some default tags.

Many teams put the deployer or the commit into `default_tags`, so that every apply retags every
object. If that counted as work, one open branch would own the whole state. But kl cannot tell a
deployer from a tag that grants access. So a retag is nobody's work only if all its tags are
*unbound*: the setting `unbound_attributes` names them by their keys. Such a retag reverts nothing,
nothing reverts it, and -skip-reverts leaves it out. Adding or removing a key is no retag.

A run records the tags of all its retags, and each plan says which tags are unbound. So the setting
also covers the runs from before it was added (sql/functions/plans/last_changes.sql).

A tag is named as in that setting: "tags.KEY", or "labels.KEY" for Google's `default_labels`.
"""

import json
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

import msgpack

from pyengine.client.configuration.syntax.addresses import is_root_output
from pyengine.client.planning.concurrency.unknown_arguments import find_unknown_arguments
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.values.default_tags import find_retagged_keys
from pyengine.client.terraform.plan import Json, Plan, PlannedChange
from pyengine.text.wording import listed

# For the attribute with an object's own tags, those in which the provider adds its default ones.
_MERGED: Final = {"tags": ("tags_all",), "labels": ("terraform_labels", "effective_labels")}
_UNKNOWN: Final = msgpack.ExtType(0, b"")


def list_unbound_tags(root: RootModule) -> list[str]:
    """Return the entries of `unbound_attributes` that name one tag."""
    prefixes = tuple(f"{own}." for own in _MERGED)
    return [entry for entry in root.settings.unbound_attributes if entry.startswith(prefixes)]


def is_unbound_retag(root: RootModule, change: PlannedChange) -> bool:
    """Return whether a change is nobody's work."""
    unbound = list_unbound_tags(root)
    tags = find_changed_tags(change) if unbound else set()
    return tags.issubset(unbound) and _changes_only(root, change, tags)


def has_only_unbound_retags(root: RootModule, plan: Plan) -> bool:
    """Return whether a plan has changes, and all of them are nobody's work."""
    changes = [each for each in plan.changes if each.is_managed or is_root_output(each.node)]
    if not changes or plan.invocations:
        return False
    return all(is_unbound_retag(root, change) for change in changes)


def find_retags(root: RootModule, plan: Plan) -> dict[str, list[str]]:
    """Return the tags of each retag of a plan, by its address, whether or not they are unbound."""
    unbound, found = set(list_unbound_tags(root)), {}
    for change in plan.managed:
        tags = find_changed_tags(change)
        if _changes_only(root, change, tags) and _were_defaults(plan, change, tags - unbound):
            found[change.address] = sorted(tags)
    return found


def find_changed_tags(change: PlannedChange) -> set[str]:
    """Return the default tags to which an update gives another value."""
    tags: set[str] = set()
    for own, (merged, *_) in _MERGED.items() if change.actions == ("update",) else ():
        before, after = _tags_in(change.before, merged), _tags_in(change.after, merged)
        defaults = (before.keys() & after.keys()) - _tags_in(change.after, own).keys()
        tags.update(f"{own}.{key}" for key in defaults if before[key] != after[key])
    return tags


def without_unbound_values(root: RootModule, change: PlannedChange) -> PlannedChange:
    """Return a change in which the unbound default tags are unknown, so that any value matches."""
    for tag in list_unbound_tags(root):
        own, _, key = tag.partition(".")
        merged = [name for name in _MERGED[own] if key in _tags_in(change.after, name)]
        if not merged or key in _tags_in(change.after, own):
            continue
        after = change.after | {name: change.after[name] | {key: _UNKNOWN} for name in merged}
        # The merged tags stand for the own ones, into which a refresh may have mixed this tag.
        if change.actions != ("update",):
            after.pop(own, None)
        change = replace(change, after=after, updated=change.updated - {own})
    return change


def advise_unbinding(root: RootModule, tags: Iterable[str]) -> list[str]:
    """Return a notice on the default tags behind a stop, unless they are all unbound."""
    known = root.settings.unbound_attributes
    bound = sorted(set(tags).difference(known))
    if not bound:
        return []
    keys = listed([tag.partition(".")[2] for tag in bound])
    line = f"unbound_attributes = {json.dumps([*known, *bound], ensure_ascii=False)}"
    return [
        (
            f"the runs differ in the default tag {keys}; only if a tag just records who or what has"
            f" deployed an object, list it in .kl.toml: {line}"
        )
    ]


def _changes_only(root: RootModule, change: PlannedChange, tags: set[str]) -> bool:
    """Return whether an update changes some tags, and otherwise only what its provider computes."""
    keys = {tag.partition(".")[2] for tag in tags}
    if not keys or keys != find_retagged_keys(change, allows_unknown=True):
        return False
    return not find_unknown_arguments(root, change)


def _were_defaults(plan: Plan, change: PlannedChange, tags: set[str]) -> bool:
    """Return whether the same provider configuration gave an object the old values of some tags.

    The removal of an object's own tag, or a switch to another alias, changes the same attributes.
    """
    if not tags:
        return True
    stored = plan.state.unrefreshed_values(change.address) or change.before
    own_tags = {f"{own}.{key}" for own in _MERGED for key in _tags_in(stored, own)}
    provider = plan.providers.get(change.node)
    return tags.isdisjoint(own_tags) and plan.state.stored_providers(change.node) == {provider}


def _tags_in(values: Json, attribute: str) -> dict[str, Json]:
    tags = values.get(attribute) if isinstance(values, dict) else None
    return tags if isinstance(tags, dict) else {}
