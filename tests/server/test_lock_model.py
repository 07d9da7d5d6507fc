"""Two clients lock, write, force, delete and read. A small model says what each must see."""

from dataclasses import dataclass, field
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    Bundle,
    RuleBasedStateMachine,
    invariant,
    rule,
    run_state_machine_as_test,
)

from tests.support.servers.service import Backend, Server
from tests.support.states.documents import (
    LINEAGE,
    OTHER_LINEAGE,
    Json,
    instance,
    lock_info,
    resource,
    state,
)

pytestmark = pytest.mark.variant

PLAN = "OperationTypePlan"
PUSH = "state-push"  # a migration also depends on the history: see test_old_copies.py


@dataclass
class Model:
    """What the server should know of one state."""

    document: Json | None = None
    versions: int = 0
    holders: dict[str, Json] = field(default_factory=dict)
    released: set[str] = field(default_factory=set)  # by their own UNLOCK
    refused: set[str] = field(default_factory=set)  # for a while, their applies go before plans
    named: str | None = None  # the lock in the last response 423 to a LOCK, while it is held

    def may_lock(self, info: Json) -> bool:
        """Tell whether nobody is in the way: plans only read, and several can hold the state."""
        others = [held for held in self.holders.values() if held["ID"] != info["ID"]]
        return not others or all(held["Operation"] == PLAN for held in (info, *others))

    def may_write(self, lock_id: str | None) -> int:
        """Return the status that the locks alone give a write."""
        if lock_id is None:
            return 423 if self.holders else 200
        if lock_id not in self.holders:
            return 409
        return 200 if len(self.holders) == 1 else 423

    def write(self, document: Json, lock_id: str | None) -> int:
        """Write if the rules let it; return the status."""
        status = self.may_write(lock_id)
        if status != 200 or document == self.document:
            return status
        current = self.document
        # Without any lock, only a forced push sends another lineage.
        forced = (
            self.holders[lock_id]["Operation"] == PUSH
            if lock_id
            else (current is not None and document["lineage"] != current["lineage"])
        )
        follows = current is None or (
            document["serial"] > current["serial"] and document["lineage"] == current["lineage"]
        )
        if not (forced or follows):
            return 409
        self.document = document
        self.versions += 1
        return 200


class TwoClients(RuleBasedStateMachine):
    """The rules, each checked against the model."""

    service: Server
    locks = Bundle("locks")

    def __init__(self) -> None:
        super().__init__()
        self.backend: Backend = self.service.backend()
        self.model = Model()
        self.numbers = 0

    @rule(
        target=locks,
        who=st.sampled_from(["ann@one", "bob@two"]),
        operation=st.sampled_from(["OperationTypeApply", "OperationTypePlan", PUSH]),
    )
    def new_run(self, who: str, operation: str) -> Json:
        """Begin a run: an ID that nobody used before."""
        self.numbers += 1
        return lock_info(f"{self.backend.name}-{self.numbers}", operation, Who=who)

    @rule(info=locks)
    def lock(self, info: Json) -> None:
        """LOCK, for the first time or again."""
        answer = self.backend.lock(info)
        if self.model.may_lock(info):
            others = self.model.refused - {info["Who"]}
            if answer.status_code == 423 and info["Operation"] == PLAN and others:
                assert answer.json()["Who"] in others
                assert "is ahead in the queue" in answer.json()["ID"]
                return
            assert answer.status_code == 200
            self.model.holders[info["ID"]] = info
        else:
            self._assert_conflict(answer, 423)
            self.model.named = answer.json()["ID"]
            if info["Operation"] != PLAN:
                self.model.refused.add(info["Who"])

    @rule(info=locks)
    def unlock(self, info: Json) -> None:
        """UNLOCK with a run's own ID, whether it still holds or not."""
        answer = self.backend.unlock(info)
        if self.model.holders.pop(info["ID"], None):
            self.model.released.add(info["ID"])
        if info["ID"] == self.model.named:
            self.model.named = None
        if info["ID"] in self.model.released or not self.model.holders:
            assert answer.status_code == 200
        else:
            self._assert_conflict(answer, 409)

    @rule()
    def force_unlock(self) -> None:
        """UNLOCK with an empty body."""
        answer = self.backend.unlock(None)
        if self.model.named or not self.model.holders:
            assert answer.status_code == 200
            self.model.holders.pop(self.model.named or "", None)
            self.model.named = None
        else:
            self._assert_conflict(answer, 409)

    @rule(
        info=st.one_of(st.none(), locks),
        step=st.sampled_from([-1, 0, 1, 1, 1, 5]),
        content=st.sampled_from("xy"),
        lineage=st.sampled_from([LINEAGE, LINEAGE, LINEAGE, OTHER_LINEAGE]),
    )
    def post(self, info: Json | None, step: int, content: str, lineage: str) -> None:
        """POST what may or may not follow the current document."""
        current = self.model.document or {"serial": 1}
        block = resource("a", instance({"id": content}))
        document = state(max(0, current["serial"] + step), block, lineage=lineage)
        self._post(document, info)

    @rule(info=st.one_of(st.none(), locks))
    def post_again(self, info: Json | None) -> None:
        """POST the current document once more, as after a lost answer."""
        if self.model.document is not None:
            self._post(self.model.document, info)

    @rule()
    def delete(self) -> None:
        """DELETE; refused under anybody's lock."""
        answer = self.backend.delete()
        if self.model.document is None:
            assert answer.status_code == 404
        elif self.model.holders:
            self._assert_conflict(answer, 423)
        else:
            assert answer.status_code == 200
            self.model = Model()

    @rule()
    def get(self) -> None:
        """GET; locks do not matter."""
        answer = self.backend.get()
        if self.model.document is None:
            assert answer.status_code == 404
        else:
            assert answer.json() == self.model.document

    @invariant()
    def versions_and_locks_agree(self) -> None:
        """Check what SQL sees."""
        assert self.backend.versions() == self.model.versions
        found = self.backend.server.as_kl_server(
            "select l.lock_id, l.who from kl.state_locks as l where l.state_name = %(name)s",
            name=self.backend.name,
        )
        assert sorted(found) == sorted((i["ID"], i["Who"]) for i in self.model.holders.values())

    def _post(self, document: Json, info: Json | None) -> None:
        lock_id = None if info is None else info["ID"]
        before = self.model.versions
        status = self.model.write(document, lock_id)
        answer = self.backend.post(document, lock_id)
        if self.model.may_write(lock_id) != 200 and self.model.holders:
            self._assert_conflict(answer, status)
        assert answer.status_code == status, answer.text
        if status == 200:
            written = "written" if self.model.versions > before else "unchanged"
            assert answer.json()["outcome"] == written

    def _assert_conflict(self, answer: Any, status: int) -> None:  # noqa: ANN401 - httpx.Response
        assert answer.status_code == status, answer.text
        assert any(
            {k: answer.json()[k] for k in holder} == holder
            for holder in self.model.holders.values()
        )

    def teardown(self) -> None:
        """Leave no lock behind."""
        for info in self.model.holders.values():
            self.backend.unlock(info)


def test_lock_and_serial_rules_follow_the_model(service: Server) -> None:
    machine = type("Served", (TwoClients,), {"service": service})
    run_state_machine_as_test(  # type: ignore[no-untyped-call]
        machine,
        settings=settings(
            max_examples=12,
            stateful_step_count=25,
            deadline=None,
            suppress_health_check=list(HealthCheck),
        ),
    )
