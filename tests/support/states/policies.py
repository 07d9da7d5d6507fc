"""Stored policies, and small plans in the form of `terraform show -json`."""

import json
from contextlib import contextmanager

from tests.support.states.documents import instance, resource, state

# What a limited token gets instead of a policy's message.
HIDDEN = (
    "violates the policy, whose message is hidden because it may name states that you cannot view"
)
# Each queue whose name another queue has too.
TAKEN = """
    select state_name, address, format('the name %s is taken', name) as message
    from (
        select state_name, address, attributes ->> 'name' as name,
            count(*) over (partition by attributes ->> 'name') as copies
        from planned_resources
        where type = 'queue' and attributes ->> 'name' <> '(sensitive value)'
    ) as queues
    where copies > 1
"""


@contextmanager
def stored(server, name, sql, *, advisory=False, environment="", enforced=False):
    """Keep a policy stored inside the block."""
    add = "select kl.add_policy(%s, %s, %s, %s, %s)"
    server.superuser.execute(add, (name, sql, advisory, environment, enforced))
    try:
        yield
    finally:
        server.superuser.execute("select kl.delete_policy(%s, %s)", (name, environment))


def queues(serial=1, /, **names):
    """Return a state with a queue for each label and name."""
    blocks = [resource(key, instance({"name": name}), type="queue") for key, name in names.items()]
    return state(serial, *blocks)


def change(address, actions, before=None, after=None, **more):
    """Return an element of resource_changes. A string stands for the attribute `name`."""
    kind, name = address.partition("[")[0].split(".")
    outer = {key: more.pop(key) for key in ("previous_address", "deposed") if key in more}
    before, after = ({"name": each} if isinstance(each, str) else each for each in (before, after))
    inner = {"actions": actions.split(), "before": before, "after": after} | more
    identity = {"address": address, "mode": "managed", "type": kind, "name": name}
    return identity | outer | {"change": inner}


def plan(*changes, **top):
    """Return the bytes of a plan."""
    head = {"format_version": "1.2", "terraform_version": "1.11.4", "planned_values": {}}
    return json.dumps(head | {"resource_changes": changes} | top).encode()
