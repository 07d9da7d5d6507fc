"""Applies and refreshes of AWS and Azure objects, without a provider."""

import copy
from itertools import count

from tests.support.states.documents import instance, lock_info, resource, state

AWS = 'provider["registry.terraform.io/hashicorp/aws"]'
ANYWHERE = "0.0.0.0/0"


def aws(address, marks=(), **attributes):
    """Return a resource with one instance. `marks` names its sensitive attributes."""
    *mode, type_, name = address.split(".")
    paths = [[{"type": "get_attr", "value": mark}] for mark in marks]
    one = instance({"id": name} | attributes, sensitive_attributes=paths)
    return resource(name, one, type=type_, provider=AWS, mode="data" if mode else "managed")


def port(number, *cidrs, **fields):
    """Return an element of a security group's ingress."""
    return {
        "protocol": "tcp", "from_port": number, "to_port": number, "description": "",
        "cidr_blocks": list(cidrs or [ANYWHERE]), "security_groups": [], "self": False,
    } | fields  # fmt: skip


def address_of(block):
    return f"{block['type']}.{block['name']}"


class Team:
    """One state, and the arguments that its blocks set."""

    def __init__(self, backend):
        self.backend, self._serials = backend, count(1000, 1000)
        self.blocks = {}

    def call(self, function, **arguments):
        return self.backend.server.call(function, state=self.backend.name, **arguments)

    def apply(self, *resources):
        """Write exactly these resources, as `terraform apply` does."""
        self.blocks = {address_of(block): [] for block in resources} | self.blocks
        lock = lock_info("apply")
        self.backend.lock(lock).raise_for_status()
        self.backend.post(state(next(self._serials), *resources), "apply").raise_for_status()
        self.backend.unlock(lock).raise_for_status()

    def refresh(self, *found, gone=(), unread=(), in_root=True, **more):
        """Find the resources `found`, and the others as they are stored. Return the changes."""
        run_id = self.call("begin_refresh")["run_id"]
        required = self.call("required_providers")
        numbers = [number for row in required for number in row["objects"]]
        if not in_root:
            more = {"configured": [row["provider"] for row in required]} | more
        ids = {row["address"]: row["id"] for row in self.call("refresh_page", objects=numbers)}
        (result,) = self.call(
            "commit_refresh",
            run_id=run_id,
            resources=copy.deepcopy(list(found)),
            gone=[ids[address] for address in gone],
            upgraded=[],
            checked=len(ids),
            failed=len(unread),
            unread=[ids[address] for address in unread] if unread else None,
            blocks=self.blocks if in_root else None,
            **more,
        )
        return {change["address"]: change["kind"] for change in result["changes"]}

    def describe(self, type_="x_thing", /, **block):
        """Cache the schema of a type."""
        schemas = {type_: {"version": 0, "block": block}}
        source = "registry.terraform.io/hashicorp/aws"
        self.call("cache_provider_schema", source=source, hash="1", provider={}, resources=schemas)

    def sort(self, plan, **entry):
        """Sort the findings. `plan` returns the planned attributes for those it starts from."""
        plans = {}
        for row in self.call("findings_to_plan"):
            own = {"reading": row["reading"], "from_earlier": plan(row["earlier"])} | entry
            if row["live"] is not None:
                own["from_live"] = plan(row["live"])
            plans[row["address"]] = own
        return {row["address"]: row["kind"] for row in self.call("sort_findings", plans=plans)}

    def kinds(self):
        """Return the kind of each listed finding, by its summary."""
        return {row["summary"]: row["drift_kind"] for row in self.call("list_findings")}

    def findings(self):
        """Return the summary of each listed finding, or its address if it is a deletion."""
        return sorted(row["summary"] or row["address"] for row in self.call("list_findings"))

    def news(self):
        """Return what a webhook is told, and record that."""
        rows = self.call("drift_news")
        self.call("mark_findings_announced", findings=[row["finding_id"] for row in rows])
        return sorted(row["change"] or "counted" for row in rows)
