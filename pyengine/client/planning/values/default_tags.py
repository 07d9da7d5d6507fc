"""Recognize an update that changes nothing but a provider's default tags, or Google's labels."""

from typing import Final

from pyengine.client.terraform.plan import PlannedChange

# The attribute that merges the default tags with an object's own, and the argument of the latter.
_OWN_TAGS: Final = {"tags_all": "tags", "terraform_labels": "labels"}
_ATTRIBUTES: Final = frozenset({*_OWN_TAGS, *_OWN_TAGS.values(), "effective_labels"})


def find_retagged_keys(change: PlannedChange, *, allows_unknown: bool = False) -> set[str]:
    """Return the keys of the default tags that an update changes, if it changes nothing else.

    With `allows_unknown`, it may also leave other attributes unknown.
    """
    is_update = change.is_managed and change.action == "update"
    ignored = change.unknown_attributes - _ATTRIBUTES if allows_unknown else set()
    if (
        not is_update
        or change.unknown_attributes - ignored
        or change.updated - ignored - _ATTRIBUTES
    ):
        return set()
    for merged, own in _OWN_TAGS.items():
        if merged in change.updated:
            old, new = change.before[merged] or {}, change.after[merged] or {}
            keys = {key for key in old | new if old.get(key) != new.get(key)}
            # A refresh takes a default tag with another value for the object's own. So an own tag
            # counts as removed only if no default tag has its key.
            removed = set(change.before.get(own) or ()) - new.keys()
            return keys if keys.isdisjoint([*removed, *(change.after.get(own) or ())]) else set()
    return set()
