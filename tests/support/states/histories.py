"""Write short histories of a state, and read them as an analyst."""

import json
from datetime import UTC, datetime, timedelta

from tests.support.states.documents import instance, lock_info, resource, state

AWS = 'provider["registry.terraform.io/hashicorp/aws"]'


def day(number):
    return datetime(2024, 1, 1, tzinfo=UTC) + timedelta(days=number)


def queue(name, identifier, **attributes):
    """Return an SQS queue with one instance."""
    return queues(name, instance({"id": identifier} | attributes))


def queues(name, *instances):
    return resource(name, *instances, type="aws_sqs_queue", provider=AWS)


class History:
    """The writer of one state. Each version is a list of resources."""

    def __init__(self, backend):
        self.backend = backend
        self.server = backend.server
        self.name = backend.name
        self.serial = 0
        self.lineage = backend.name  # equal lineages would make copies of other tests' states
        self._revision = None

    def apply(self, *versions):
        """Save versions under one lock, as one apply does. Return the time afterwards."""
        lock = lock_info(f"lock-{self.serial}")
        self.backend.lock(lock).raise_for_status()
        for resources in versions:
            self.serial += 100  # Kilolock's own operations raise it, too
            self.backend.post(
                state(self.serial, *resources, lineage=self.lineage), lock["ID"]
            ).raise_for_status()
        self.backend.unlock(lock).raise_for_status()
        return self.now()

    def import_version(self, serial, written_at, resources):
        origin = {
            "location": f"s3://states/{self.name}",
            "revision": str(serial),
            "written_at": written_at.isoformat(),
            "after": self._revision,
            "is_latest": True,
        }
        document = state(serial, *resources, lineage=self.lineage)
        response = self.backend.post(document, source="import", migrated_from=json.dumps(origin))
        response.raise_for_status()
        self._revision = str(serial)

    def delete(self):
        self.backend.delete().raise_for_status()
        self._revision = None
        return self.now()

    def now(self):
        return self.server.rows("select clock_timestamp()")[0][0]

    def select(self, columns, relation, condition="true", **parameters):
        """Return this state's rows in order. They must be the same with and without the index."""
        query = (
            f"select * from (select {columns} from {relation}"
            f" where state_name = %(name)s and ({condition})) as found order by found"
        )
        parameters["name"] = self.name
        root = self.server.superuser
        ids = "array(select id from kl_internal.states where name = %(name)s)"
        indexing = (
            "select pg_advisory_xact_lock(kl_internal.filler_key(id)),"
            f" kl_internal.index_changes(id, 'infinity') from unnest({ids}) as id"
        )
        results = []
        for preparation in (
            "select",
            indexing,
            f"select kl_internal.invalidate_states({ids})",
        ):
            with root.transaction(force_rollback="invalidate" in preparation):
                root.execute(preparation, parameters)
                root.execute("set local session authorization kl_query; set local jit = off")
                results.append(root.execute(query, parameters).fetchall())
        as_written, indexed, computed = results
        assert as_written == indexed == computed
        return indexed

    def at(self, moment, columns="resource_id"):
        return self.select(columns, "inventory_at(%(moment)s)", moment=moment)

    def actions(self, columns="action, resource_id"):
        """Return the events after the first version."""
        return self.select(columns, "resource_changes", "version_no > 1 and action is not null")


class AuthoredHistory(History):
    """A history in which each change has its own author."""

    def write(self, who, *versions):
        """Save lists of resources as one apply."""
        serials = range(self.serial + 1, self.serial + 1 + len(versions))
        self.save(who, *(state(no, *each) for no, each in zip(serials, versions, strict=True)))

    def save(self, who, *documents):
        lock = lock_info(f"lock-{self.serial}", Who=who)
        self.backend.lock(lock).raise_for_status()
        for document in documents:
            self.backend.post(document, lock["ID"]).raise_for_status()
        self.backend.unlock(lock).raise_for_status()
        self.serial += 10  # Kilolock's own operations raise it, too

    def call(self, function, who="somebody", **arguments):
        response = self.server.client.post(
            f"/v1/call/{function}",
            json={"state": self.name} | arguments,
            headers={"Kilolock-Actor": who},
        )
        assert response.is_success, response.text
        return response.json()

    def authors(self, address, **arguments):
        rows = self.call("value_authors", address=address, **arguments)
        return {row["attribute"]: row["author"] for row in rows}

    def activity(self):
        return self.server.call("list_activity", prefix=self.name)
