"""Histories in which every kind of write is followed by refreshes that find nothing."""

import json
import random
from datetime import datetime, timedelta
from typing import Any

import psycopg

from tests.support.servers.service import Server
from tests.support.states.documents import ENCRYPTED, instance
from tests.support.states.histories import History, queue, queues

Rows = list[tuple[Any, ...]]


class RefreshedHistory(History):
    """The writer of one state. Each public method without arguments is one step of its history."""

    def __init__(self, server: Server, name: str, seed: int = 0) -> None:
        super().__init__(server.backend(name))
        self.random = random.Random(seed)
        self._queues = [queue("a", "1", arn="arn:aws:sqs:eu-west-1:111111111111:a")]

    def steps(self) -> list[Any]:
        """Return every step twice, in a random order."""
        steps = 2 * [
            self.edit,
            self.save_twice,
            self.find_drift,
            self.upload_as_refresh,
            self.encrypt,
            self.roll_back,
            self.rename_queue,
            self.mark_late,
            self.delete_and_undelete,
            self.tag,
            self.untag,
            self.prune,
            self.prune,
        ]
        self.random.shuffle(steps)
        return [self.edit, *steps]

    def refresh(self, *changed: dict[str, Any], times: int = 1) -> None:
        """Commit refreshes that read other values for the resource blocks `changed`."""
        for _ in range(times):
            run_id = self._call("begin_refresh")["run_id"]
            self._call(
                "commit_refresh", run_id=run_id, resources=changed, gone=[], upgraded=[], checked=1
            )

    def edit(self) -> None:
        self.apply(self._edited())

    def save_twice(self) -> None:
        self.apply(self._edited(), self._edited())

    def find_drift(self) -> None:
        block = self.backend.get().json()["resources"][0]
        block["instances"][0]["attributes"]["delay"] = self.random.random()
        self.refresh(block)

    def upload_as_refresh(self) -> None:
        """Upload the same objects with a new serial, and then with new top-level fields."""
        document = self.backend.get().json()
        for more in ({}, {"note": str(self.random.random())}):
            self.serial += 100
            response = self.backend.post(
                document | more | {"serial": self.serial}, source="refresh"
            )
            response.raise_for_status()

    def encrypt(self) -> None:
        """Store an encrypted version, and then the same clear document as a refresh."""
        document = self.backend.get().json()
        self.serial += 200
        encrypted = json.loads(ENCRYPTED) | {"serial": self.serial - 100, "lineage": self.lineage}
        self.backend.post(encrypted).raise_for_status()
        self.backend.post(document | {"serial": self.serial}, source="refresh").raise_for_status()

    def roll_back(self) -> None:
        self._call("rollback_state", to=f"v{self._readable_version()}", apply=True)

    def rename_queue(self) -> None:
        name = self.backend.get().json()["resources"][0]["name"]
        move = {"address": f"aws_sqs_queue.{name}", "to": f"aws_sqs_queue.m{self.current()}"}
        self._call("move_resources", moves=[move], apply=True)

    def mark_late(self) -> None:
        """Mark the ID of an old object as sensitive, which masks it in all versions."""
        marks = [[{"type": "get_attr", "value": "id"}]]
        marked = queues("a", instance({"id": "1"}, sensitive_attributes=marks))
        self.apply([marked, *self._queues[1:]])

    def delete_and_undelete(self) -> None:
        self.delete()
        self._call("undelete_state")

    def tag(self) -> None:
        self._call("set_tag", tag=f"tag-{self.current()}", version=f"v{self._readable_version()}")

    def untag(self) -> None:
        for tag in self._call("list_tags")[:1]:
            self._call("unset_tag", tag=tag["tag"])

    def prune(self, first_kept_no: int | None = None) -> None:
        self.server.rows(
            "select from kl.state_versions as kept,"
            " kl.prune_state(kept.state_name, now() - kept.created_at, true)"
            " where kept.state_name = %(name)s and kept.version_no = %(no)s",
            name=self.name,
            no=first_kept_no or self._readable_version(),
        )

    def current(self) -> int:
        return int(self.server.rows("select kl.version_no(%(name)s)", name=self.name)[0][0])

    def moments(self) -> list[datetime]:
        """Return the date of each version, and the moment before it."""
        dates = self.own_rows("select created_at from kl.state_versions")
        return [date - timedelta(microseconds=less) for (date,) in dates for less in (1, 0)]

    def own_rows(self, query: str) -> Rows:
        """Return this state's rows of a query on a view, sorted."""
        return self.server.rows(
            f"select * from ({query} where state_name = %(name)s) as found order by found",
            name=self.name,
        )

    def answer(self, query: str, **parameters: object) -> Rows | str:
        """Return the rows of a query, or the message of its error."""
        try:
            return self.server.rows(query, name=self.name, **parameters)
        except psycopg.DatabaseError as error:
            if not (error.sqlstate or "").startswith("KL"):
                raise
            return str(error.diag.message_primary)

    def _call(self, function: str, **arguments: object) -> Any:  # noqa: ANN401 - any JSON
        return self.server.call(function, state=self.name, **arguments)

    def _edited(self) -> list[dict[str, Any]]:
        """Replace all queues but the first. Another account ends the agreement on one."""
        account = self.random.choice("12") * 12
        self._queues[1:] = [
            queue(name, str(self.random.random()), arn=f"arn:aws:sqs:eu-west-1:{account}:{name}")
            for name in self.random.sample("bcd", self.random.randrange(3))
        ]
        return self._queues

    def _readable_version(self) -> int:
        versions = self.own_rows("select version_no, pruned or encrypted from kl.state_versions")
        return int(self.random.choice([no for no, is_unreadable in versions if not is_unreadable]))


def mirror_and_switch(history: RefreshedHistory) -> None:
    """Refresh a mirrored state between two imports, and again after its switch to Kilolock."""
    history.import_version(1, history.now(), [queue("a", "1")])
    history.refresh(times=2)
    history.find_drift()
    history.refresh(times=2)
    history.import_version(5, history.now(), [queue("a", "1"), queue("b", "2")])
    history.refresh(times=2)
    history.find_drift()
    history.refresh(times=2)
    history.server.call("record_switch", state=history.name)
    history.refresh(times=3)
