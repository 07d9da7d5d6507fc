"""States of Terraform before 1.8, and what analysts see of them."""

from tests.support.states.documents import instance, resource, state
from tests.support.states.masked_readers import rows


def block(kind, attributes, name="a", source=None, **members):
    """Return a resource of the provider that its type names, by default one of HashiCorp's."""
    source = source or f"registry.terraform.io/hashicorp/{kind.partition('_')[0]}"
    provider = f'provider["{source}"]'
    return resource(name, instance(attributes), type=kind, provider=provider, **members)


def filled(shape, text, depth=0):
    """Return a value with every attribute set, and one element in each top-level block."""
    if isinstance(shape, dict):
        return {key.replace("*", "team"): filled(part, text, depth) for key, part in shape.items()}
    if isinstance(shape, list):
        return [] if depth else [filled(shape[0], text, depth + 1)]
    return None if shape is True else text


def old_state(serial, *resources, version="1.5.7", **top):
    return state(serial, *resources, terraform_version=version, **top)


def shown(database, state_name="s", name="a"):
    """Return the attributes of a current resource, and check the cache."""
    assert rows(database, "select * from kl.verify_state(%s)", state_name) == []
    query = "select attributes from kl.resources where state_name = %s and name = %s"
    [(attributes,)] = rows(database, query, state_name, name, role="kl_query")
    return attributes
