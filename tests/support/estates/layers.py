"""States with as many stored dependencies as their blocks allow."""

from tests.support.states.documents import instance, resource


def layered(blocks, layers):
    """Return r0, r1 and so on, in equal layers. Each block depends on all earlier layers."""
    width = blocks // layers
    addresses = [f"terraform_data.r{no}" for no in range(blocks)]
    return [
        resource(f"r{no}", instance({"id": no}, dependencies=addresses[: no - no % width]))
        for no in range(blocks)
    ]
