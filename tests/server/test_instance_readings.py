"""The server knows for each instance whether it was read, and whether it is locked."""

import uuid

import pytest

from tests.support.states.documents import instance, lock_info, resource, state

BLOCK = "box.all"
A, B = f'{BLOCK}["a"]', f'{BLOCK}["b"]'


class Boxes:
    """A state with two instances of one block."""

    def __init__(self, backend):
        self.backend, self._serial = backend, 0
        self.write(a=1, b=1)

    def call(self, function, **arguments):
        return self.backend.server.call(function, state=self.backend.name, **arguments)

    def write(self, **sizes):
        self._serial += 1
        instances = [instance({"size": size}, index_key=key) for key, size in sizes.items()]
        document = state(self._serial, resource("all", *instances, type="box"))
        self.backend.post(document).raise_for_status()

    def read(self, version_no, *addresses):
        readings = [{"text": "text", "addresses": addresses}]
        self.call("record_readings", version_no=version_no, readings=readings)

    def unread(self, text="text"):
        return sorted(self.call("unread_objects", blocks=[BLOCK], texts=[text]))

    def narrowed_slice(self, address):
        name = f"run-{uuid.uuid4()}"
        self.call("create_slice", slice=name, writes=[BLOCK], permanent=False)
        assert self.call("narrow_slice", slice=name, writes=[address], reads=[])
        self.call("request_turns", slice=name, types=[], names=[], updates=[])
        return self.backend.slice(name)


@pytest.fixture
def boxes(backend):
    return Boxes(backend)


def test_a_reading_holds_until_the_instance_is_written_or_the_text_changes(boxes):
    assert boxes.unread() == [A, B]
    boxes.read(1, A, B)
    assert boxes.unread() == []
    assert boxes.unread("another text") == [A, B]
    boxes.write(a=2, b=1)
    assert boxes.unread() == [A]
    boxes.read(1, A)  # that plan began before the write
    assert boxes.unread() == [A]


def test_a_reading_is_forgotten_by_instance_or_by_block(boxes):
    boxes.read(1, A, B)
    boxes.call("forget_readings", blocks=[A])
    assert boxes.unread() == [A]
    boxes.call("forget_readings", blocks=[BLOCK])
    assert boxes.unread() == [A, B]


def test_a_lock_covers_one_instance_and_prevents_its_reading(boxes):
    boxes.narrowed_slice(A).lock(lock_info("first")).raise_for_status()
    assert boxes.call("is_locked", addresses=[A], blocks=[BLOCK])
    assert boxes.call("is_locked", addresses=[BLOCK], blocks=[])
    assert not boxes.call("is_locked", addresses=[B], blocks=[BLOCK])
    assert boxes.narrowed_slice(A).lock(lock_info("second")).status_code in (409, 423)
    boxes.read(1, A, B)
    assert boxes.unread() == [A]
    boxes.narrowed_slice(B).lock(lock_info("third")).raise_for_status()


@pytest.mark.variant
def test_readings_are_discarded_after_a_recovery(boxes):
    boxes.read(1, A, B)
    boxes.backend.server.rows("select kl.discard_cached_results()")
    assert boxes.unread() == [A, B]
