"""Edits of a resource or its instance, and whether any release of either binary can load them."""

from tests.support.states.documents import BUILTIN, instance, resource, state

_OF_RESOURCE = ("module", "provider")
READABLE = {
    "schema_version": [None, 2**64 - 1],
    "private": ["", "QQ==", "QR==", "Q\r\nUJD", [0, 255, None]],
    "create_before_destroy": [None, False],
    "attributes_flat": [{"a": None}],
    "attributes": ["only a provider decodes them"],
    "dependencies": [
        ["data.a.b", "resource.data.b", "ephemeral.a.b", "data.module.b", "é_.b-1"],
        ['module.m["a\\"]"].module.n[1.0].a.b', "\ufeffa /* x */ .\nb # y"],
    ],
    "module": ["", 'module.m["a.b"].module.module[0]', " module . m [ 1e1 ] // x"],
    "deposed": ["", "éééé"],
    "index_key": [1.5],
    # Terraform 1.5 skips such a resource, and ignores the fields below.
    "provider": [None, "aws"],
    "depends_on": ["a.b", {"a": 1}, [1, None, "not an address"]],
    "instance provider": [5, "not an address"],
    "skip_destroy": ["true"],
    "identity_schema_version": ["1"],
}
UNREADABLE = {
    "schema_version": ["1", -1, 1.0, 2**64, True],
    "private": ["not base64!", "QQ", "QQ==QQ==", "QQ-_", 5, [256], {}],
    "create_before_destroy": ["true", 1],
    "attributes_flat": [{"a": 1}, []],
    "dependencies": [
        *("a.b", {}, [1], [None], [""], ["not an address"], ["aws_vpc"], ["data.b"]),
        *(["a.b[0]"], ["aws_vpc.main.id"], ["module.m"], ["a.1b"]),
    ],
    "module": ["network", "module", "module.m.", "module.m[a]", "module.m[-1]", "module.m.a.b", 5],
    "provider": [5],
    "deposed": ["abc", "éééééééé", 12345678],
    "status": ["broken"],
}
CASES = [
    (field, value, forms is READABLE)
    for forms in (READABLE, UNREADABLE)
    for field, values in forms.items()
    for value in values
]


def edited(field, value):
    """Return a state with terraform_data.a["k"], in which one field has a value."""
    block = resource("a", instance(index_key="k"), provider=BUILTIN)
    owner = block if field in _OF_RESOURCE else block["instances"][0]
    owner[field.removeprefix("instance ")] = value
    return state(1, block)
