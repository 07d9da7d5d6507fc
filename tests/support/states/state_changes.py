"""What an apply did, judged from state documents alone. It shares no code with kl."""

import json

# The actions in a review file that allow what two states show.
_REPLACEMENTS = (["delete", "create"], ["create", "delete"])
_ALLOWED_BY = {
    "create": (["create"], *_REPLACEMENTS),
    "update": _REPLACEMENTS,  # or an update of the same attributes
    "replace": _REPLACEMENTS,
    "delete": (["delete"],),
}


def changes_between(before, after):
    """Yield address, action and detail: the attributes of an update, or the source of a move.

    An object is known by its ID, which must be unique and new after each replacement.
    """
    old, new = _objects(before), _objects(after)
    old_addresses = {values["id"]: address for address, values in old.items()}
    kept = {values["id"] for values in new.values()}
    for address, values in new.items():
        source = old_addresses.get(values["id"])
        if source is None:
            is_replaced = address in old and old[address]["id"] not in kept
            yield address, "replace" if is_replaced else "create", None
            continue
        if source != address:
            yield address, "move", source
        if names := _differing(old[source], values):
            yield address, "update", names
    for address, values in old.items():
        if address not in new and values["id"] not in kept:
            yield address, "delete", None
    for name in _differing(before.get("outputs", {}), after.get("outputs", {})):
        yield f"output.{name}", "output", None


def outside_of(review, before, after):
    """Return the changes that a review file does not have. before, after: the states by root."""
    reviewed = {
        (root["name"], change["address"]): change
        for root in review["roots"]
        for change in root["changes"]
    }
    return [
        (name, address, action)
        for name in after
        for address, action, detail in changes_between(before[name], after[name])
        if not _allows(reviewed.get((name, address)), action, detail)
    ]


def _allows(reviewed, action, detail):
    if reviewed is None:
        return False
    if action == "output":
        return True
    if action == "move":
        return reviewed.get("moved_from") == detail
    if action == "update" and reviewed["actions"] == ["update"]:
        return detail <= set(reviewed["attributes"])
    return reviewed["actions"] in _ALLOWED_BY[action]


def _objects(state):
    found = {}
    for block in state.get("resources", ()):
        if block["mode"] == "managed":
            name = ".".join(block[part] for part in ("module", "type", "name") if part in block)
            for instance in block["instances"]:
                key = f"[{json.dumps(instance['index_key'])}]" if "index_key" in instance else ""
                found[name + key] = instance["attributes"]
    return found


def _differing(old, new):
    return {name for name in old.keys() | new.keys() if old.get(name) != new.get(name)}
