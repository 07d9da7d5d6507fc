"""Write and read whole state documents, of a state or of a slice of it."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from itertools import count, islice
from typing import Any, Final, NamedTuple, TypeVar

from msgspec import Struct
from msgspec.structs import asdict

from pyengine import db
from pyengine.db.allocator import keep_free_memory
from pyengine.errors import KilolockError
from pyengine.statefile import Document, Objects, Row
from pyengine.store.origin import Origin
from pyengine.store.places import Places

T = TypeVar("T")

_PAGE_OBJECTS: Final = 1000
_COPY_LINES: Final = 500
_CHUNK_BYTES: Final = 1 << 20
# The last_path of a page that is known to be the last one.
_AFTER_ALL_PATHS: Final = "\U0010ffff"

_Place = tuple[db.Database, db.Caller]


class _Beginning(NamedTuple):
    """What the first transaction of a download has read."""

    start: Any  # the row of kl.read_state
    place: _Place  # where to read the rest
    resources: str | None = None  # the first page, unless another database serves it
    last_path: str | None = ""


class Written(Struct, frozen=True):
    """The result of a write: `outcome` is "written", or "unchanged" for a retry."""

    outcome: str
    version_id: str
    version_no: int
    serial: int


async def write_state(
    places: Places,
    caller: db.Caller,
    state: str,
    document: Document,
    *,
    source: str = "http_backend",
    slice_name: str = "",
    lock_id: str | None = None,
    apply_id: str | None = None,
    force: bool = False,
    origin: str | None = None,
) -> Written:
    """Store a document as the next version of a state, or of a slice of it.

    For a version that comes from another backend, `origin` is an `Origin` as JSON.
    """
    head = document.head
    function = "write_state"
    options: dict[str, object] = {
        "source": source,
        "slice": slice_name,
        "lock_id": lock_id,
        "apply_id": apply_id,
        "force": force,
    }
    if origin is not None:
        if (source, slice_name, lock_id, force) != ("import", "", None, False):
            raise KilolockError(
                "invalid_request", "migrated_from needs source=import, and no slice, ID or force"
            )
        function, options = "migrate_version", asdict(Origin.parse(origin))
        options["origin"] = options.pop("location")

    async def write(conn: db.Connection, digests: str | None) -> Written:
        (row,) = await db.call_rows(
            conn,
            function,
            state=state,
            serial=head.serial,
            lineage=head.lineage,
            terraform_version=head.terraform_version,
            rest=head.rest.decode(),
            digests=digests,
            **options,
        )
        return Written(row.outcome, str(row.version_id), row.version_no, int(row.serial))

    return await stage_and_write(places, caller, state, document, slice_name, write)


async def stage_and_write(
    places: Places,
    caller: db.Caller,
    state: str,
    document: Document,
    slice_name: str,
    write: Callable[[db.Connection, str | None], Awaitable[T]],
) -> T:
    """Stage the objects that a state does not have, and call `write` in the same transaction.

    `write` gets the digests of all objects, or None if the document is encrypted.
    """
    objects = document.objects

    async def work(conn: db.Connection, *, stage_all: bool = False) -> T:
        if objects is None:
            await stage_encrypted(conn, document.encrypted)
            return await write(conn, None)
        digests = "{" + ",".join([row.digest for row in objects.rows]) + "}"
        missing = await db.call(
            conn, "missing_objects", cast="text[]", state=state, digests=digests, slice=slice_name
        )
        await stage_objects(conn, objects, None if stage_all else missing)
        return await write(conn, digests)

    async def run(database: db.Database, caller: db.Caller) -> T:
        try:
            return await database.run(work, caller)
        except KilolockError as exc:
            if exc.code != "changed_meanwhile":
                raise
        # Another client wrote after kl.missing_objects. Among many writers that can happen every
        # time, but it cannot fail a write that has staged all of its objects.
        return await database.run(partial(work, stage_all=True), caller)

    return await places.run_in_turn(state, caller, run)


async def read_state(
    places: Places,
    caller: db.Caller,
    state: str,
    version: str = "current",
    slice_name: str = "",
    replica: db.Database | None = None,
    *,
    is_export: bool = True,
) -> AsyncGenerator[bytes, None]:
    """Yield the document of a version in pieces.

    The pieces are consistent despite concurrent writes, because a version never changes. They come
    from the replica, if there is one and it already has this version. kl.read_state explains
    `is_export`.
    """
    read = partial(_read, places, caller, state)
    each_page = {"limit": _PAGE_OBJECTS, "slice": slice_name}

    async def begin(database: db.Database, there: db.Caller, conn: db.Connection) -> _Beginning:
        (start,) = await db.call_rows(
            conn, "read_state", state=state, version=version, slice=slice_name, is_export=is_export
        )
        if start.encrypted:
            return _Beginning(start, (database, there))
        # A slice's definition has no version, so a lagging replica could select other objects.
        if replica and database is places.main and not slice_name:
            return _Beginning(start, (replica, caller))
        await keep_free_memory(conn)
        (page,) = await db.call_rows(
            conn,
            "read_state_page",
            state=state,
            version_id=start.version_id,
            after="",
            **each_page,
        )
        return _Beginning(start, (database, there), page.resources, page.last_path)

    first, place, resources, after = await places.run(
        state,
        caller,
        lambda database, there: database.run(
            partial(begin, database, there), there, read_only=True
        ),
    )
    if first.encrypted:
        for number in count():
            place, (chunk,) = await read(
                place, "read_encrypted_page", version_id=first.version_id, chunk_no=number
            )
            if chunk is None:
                break
            yield chunk
        if number == 0:
            raise KilolockError(
                "version_damaged", "the bytes of this encrypted version are missing"
            )
        return
    yield (first.head + (resources or "")).encode()
    comma = b"," if resources else b""
    while after not in (None, _AFTER_ALL_PATHS):
        place, (resources, after) = await read(
            place, "read_state_page", version_id=first.version_id, after=after, **each_page
        )
        if resources:
            yield comma + resources.encode()
            comma = b","
    yield b"]}\n"


async def _read(
    places: Places,
    caller: db.Caller,
    state: str,
    place: _Place,
    function: str,
    /,
    **arguments: object,
) -> tuple[_Place, Any]:
    """Call a function that returns one row about a state. Return the database used, and the row.

    `place` is tried first. It can fail because a replica lags, or because the state has moved.
    """

    async def read(database: db.Database, caller: db.Caller) -> tuple[_Place, Any]:
        (row,) = await database.run(
            lambda conn: db.call_rows(conn, function, state=state, **arguments),
            caller,
            read_only=True,
        )
        return (database, caller), row

    with suppress(KilolockError):
        return await read(*place)
    return await places.run(state, caller, read)


async def stage_objects(
    conn: db.Connection, objects: Objects, wanted: list[str] | None = None
) -> None:
    """Copy objects, and their shared blocks and lists, to the staging tables.

    `wanted` lists the digests of the objects to copy. If it is None, all are copied.
    """
    if wanted is not None:
        objects = _select_objects(objects, wanted)
    await _copy(
        conn,
        "staged_blocks (digest, mode, type, name, module, provider, extra, config_address)",
        (
            b"\t".join(map(_text, (digest, *values[:5])))
            + b"\t%s\t%s\n" % (_escape((values[5] or "").encode()), _text(values[6]))
            for digest, values in objects.blocks.items()
        ),
    )
    await _copy(
        conn,
        "staged_lists (digest, config_address, list, depends_on)",
        (
            *(
                b"%s\t\\N\t%s\t%s\n" % (digest.encode(), _escape(lists[0]), _escape(lists[1]))
                for lists, digest in objects.lists.items()
            ),
            *(
                b"%s\t%s\t%s\t\\N\n" % (digest.encode(), _text(address), _escape(marks))
                for (address, marks), digest in objects.marks.items()
            ),
        ),
    )
    await _copy(
        conn,
        "staged_objects (digest, block, dependencies, address, index_key, deposed, provider, body)",
        map(_line, objects.rows),
    )


def _select_objects(objects: Objects, digests: list[str]) -> Objects:
    """Return some of the objects, with the blocks, dependency lists and marks that they need.

    The state already has those of the other objects, since it stored them with each object.
    """
    wanted = {digest.replace("-", "") for digest in digests}
    chosen = Objects()
    chosen.rows = [row for row in objects.rows if row.digest in wanted]
    chosen.blocks = {row.block: objects.blocks[row.block] for row in chosen.rows}
    dependencies = {row.dependencies for row in chosen.rows}
    for lists, digest in objects.lists.items():
        if digest in dependencies:
            chosen.lists[lists] = digest
    config_addresses = {config_address for *_, config_address in chosen.blocks.values()}
    for (config_address, marks), digest in objects.marks.items():
        if config_address in config_addresses:
            chosen.marks[config_address, marks] = digest
    return chosen


async def stage_encrypted(conn: db.Connection, content: bytes) -> None:
    """Copy the bytes of an encrypted document to the staging table of this transaction."""
    async with conn.cursor() as cursor:
        await cursor.executemany(
            "insert into kl_internal.staged_chunks (chunk_no, bytes) values (%b, %b)",
            [
                (number, content[start : start + _CHUNK_BYTES])
                for number, start in enumerate(range(0, len(content), _CHUNK_BYTES))
            ],
        )


async def _copy(conn: db.Connection, target: str, lines: Iterable[bytes]) -> None:
    """Copy lines to a table in blocks. A write for each line would be slow."""
    remaining = iter(lines)
    block = b"".join(islice(remaining, _COPY_LINES))
    if not block:
        return
    async with (
        conn.cursor() as cursor,
        cursor.copy(f"copy kl_internal.{target} from stdin") as copy,
    ):
        while block:
            await copy.write(block)
            block = b"".join(islice(remaining, _COPY_LINES))


def _line(row: Row) -> bytes:
    return b"%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n" % (
        row.digest.encode(),
        row.block.encode(),
        _text(row.dependencies),
        _text(row.address),
        _escape(row.index_key),
        _text(row.deposed),
        _text(row.provider),
        _escape(row.body),
    )


def _escape(text: bytes) -> bytes:
    """Return JSON text for COPY. Compact JSON has no tabs or line ends, so only \\ is escaped."""
    return text.replace(b"\\", rb"\\") if text else rb"\N"


def _text(value: str | None) -> bytes:
    if value is None:
        return rb"\N"
    if value.isprintable() and "\\" not in value:
        return value.encode()
    for character, escaped in (("\\", r"\\"), ("\t", r"\t"), ("\n", r"\n"), ("\r", r"\r")):
        value = value.replace(character, escaped)
    return value.encode()
