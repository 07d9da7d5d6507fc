"""A small state whose versions come from recorded runs of kl apply."""

import uuid

from tests.support.states.documents import ENCRYPTED, instance, resource, state

A, B = "terraform_data.a", "terraform_data.b"
COMMIT, MERGE = "1" * 40, "2" * 40


class State:
    """A state with the objects a and b, each of size 1."""

    def __init__(self, backend):
        self.backend, self._serial, self._sizes = backend, 0, {"a": 1, "b": 1}
        self.write()

    def call(self, function, **arguments):
        return self.backend.server.call(function, state=self.backend.name, **arguments)

    def write(self, *, source="http_backend", members=None, **sizes):
        """Store a version. The size None removes an object."""
        self._serial += 1
        self._sizes |= sizes
        blocks = [
            resource(name, instance({"size": size}, **members or {}))
            for name, size in self._sizes.items()
            if size
        ]
        self.backend.post(state(self._serial, *blocks), source=source).raise_for_status()

    def apply(
        self,
        actor,
        planned,
        *,
        status="committed",
        is_recorded=True,
        job=False,
        source=None,
        retagged=None,
        **sizes,
    ):
        """Write as a run of kl apply whose plan changes the address `planned`."""
        run = {"apply_id": str(uuid.uuid4())}
        recorded = {
            "objects": [{"address": planned, "retagged": retagged}],
            "source": source or {},
            "is_unnamed_job": job,
        }
        self.call(
            "begin_scoped_apply", **run, lane="full-trunk-fallback", slice="", actor=actor,
            blocks=[planned], git_commit=COMMIT, **recorded if is_recorded else {},
        )  # fmt: skip
        if sizes:
            self.write(**sizes)
        else:
            self.backend.post(ENCRYPTED).raise_for_status()
        self.call("finish_scoped_apply", **run, status=status)
        return run["apply_id"]

    def rows(self, **arguments):
        objects = [{"address": A}, {"address": B}]
        return self.call("last_runs", **{"objects": objects, "actor": "me"} | arguments)

    def actors(self, **arguments):
        """Return the actor of each object's last run, with a question mark if it is uncertain."""
        return {
            address: row["actor"] + ("" if row["is_certain"] else "?")
            for row in self.rows(**arguments)
            for address in row["addresses"]
        }

    def prune(self):
        self.call("prune_state", keep="0 seconds", apply=True)

    def record_clean_plan(self, version_no, **arguments):
        return self.backend.server.call(
            "record_clean_plans", states=[self.backend.name], slices=[""],
            version_nos=[version_no], git_commit=MERGE, **arguments,
        )  # fmt: skip
