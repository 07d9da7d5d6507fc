"""The server's verdict on the hashes of two plans, without a server."""


def differences(own, later):
    """Repeat the comparison of changed_source.sql, which tests/sql covers."""
    found = set()
    for name in own.values.keys() & later.values.keys():
        one, other = own.values[name], later.values[name]
        if one.hash != other.hash and (one.is_read or other.is_read):
            found.add(one.label)
    for name in own.loops.keys() & later.loops.keys():
        differing = own.loops[name].inputs.items() ^ later.loops[name].inputs.items()
        if len(dict(differing)) > 1:
            found.add(f"loop {own.loops[name].label}")
    return found
