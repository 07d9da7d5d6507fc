"""A state with the slices net, app and rest, written and read as their teams' Terraform would."""

import uuid

from tests.support.servers.service import Backend
from tests.support.states.documents import instance, lock_info, resource, state

SLICES = ("net", "app", "rest")


def new_resource(name, module=None):
    place = {"module": module} if module else {}
    return resource(name, instance({"id": str(uuid.uuid4())}), **place)


class SlicedState:
    """At first, each slice has the object module.SLICE.terraform_data.base."""

    def __init__(self, backend: Backend):
        self.backend, self.name = backend, backend.name
        bases = [new_resource("base", f"module.{name}") for name in SLICES]
        backend.post(state(1, *bases)).raise_for_status()
        backend.slice("net", "module.net")
        backend.slice("app", "module.app")

    def read(self, slice_name):
        return self.backend.slice(slice_name).get().json()

    def apply(self, slice_name, *created, destroyed=None, **fields):
        """Add resources, and remove those with the name `destroyed`. Return the HTTP status."""
        client, lock = self.backend.slice(slice_name), lock_info(str(uuid.uuid4()))
        client.lock(lock).raise_for_status()
        document = self.read(slice_name) | fields
        kept = [block for block in document["resources"] if block["name"] != destroyed]
        document |= {"serial": document["serial"] + 1, "resources": [*kept, *created]}
        status = client.post(document, lock["ID"]).status_code
        client.unlock(lock).raise_for_status()
        return status

    def read_all(self):
        return {name: self.read(name) for name in SLICES}

    def owner(self, address):
        return dict(places(self.read_all()).values()).get(address)


def places(documents):
    """Return the address and the slice of each object, by its ID."""
    found = {}
    for slice_name, document in documents.items():
        for block in document["resources"]:
            address = f"{block.get('module', '')}.terraform_data.{block['name']}".lstrip(".")
            for each in block["instances"]:
                key = f"[{each['index_key']}]" if "index_key" in each else ""
                assert each["attributes"]["id"] not in found, f"{address} is there twice"
                found[each["attributes"]["id"]] = (address + key, slice_name)
    return found
