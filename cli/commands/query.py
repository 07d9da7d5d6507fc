"""kl query: run a read-only SQL query.

The server runs the statement, or kl does so itself if it connects directly to a database. Both
return the same JSON. Its values stay undecoded (`msgspec.Raw`), so that numbers keep every digit.
"""

import re
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, closing
from typing import TYPE_CHECKING, BinaryIO, Final, TypeVar

import click
import msgspec

from cli.calls import invocation_of
from cli.options import TEXT, Command, exact_option, format_of, settings_of, with_formats
from cli.output import print_csv, print_lines, print_notice, print_table
from pyengine.client.connections.opening import run
from pyengine.client.connections.sql_client import embedded_conninfo
from pyengine.client.invocation import Invocation
from pyengine.client.text import encode_json, escaped
from pyengine.errors import KilolockError
from pyengine.queries.query_file import Answer, QueryFile, cells_of
from pyengine.settings import Settings
from pyengine.text import textfile
from pyengine.text.wording import count

if TYPE_CHECKING:
    from pyengine.queries.query import QueryDoor

T = TypeVar("T")

# A statement needs a line break after a leading comment. Options have none.
_COMMENTED: Final = re.compile(r"--.*[\r\n]\s*\S")


class _QueryCommand(Command):
    """A command whose argument may begin with an SQL comment."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Move such an argument behind `--`, where it is not read as an option."""
        statements = [arg for arg in args if _COMMENTED.match(arg)]
        if statements and "--" not in args:
            args = [*(arg for arg in args if arg not in statements), "--", *statements]
        return super().parse_args(ctx, args)


@click.command(cls=_QueryCommand)
@click.argument("sql", required=False, type=TEXT)
@click.option("-f", "-file", "file", type=click.File("rb"), help="Read the statement from a file.")
@click.option(
    "-query-url",
    metavar="URL",
    help="Connect directly to this PostgreSQL database, with a read-only role [KL_QUERY_URL].",
)
@click.option(
    "-allow-incomplete", is_flag=True, help="Exit with status 0 even if the result may be wrong."
)
@exact_option
@with_formats("table", "json", "csv")
@click.pass_context
def query(
    ctx: click.Context,
    sql: str | None,
    file: BinaryIO | None,
    query_url: str | None,
    *,
    allow_incomplete: bool,
    exact: bool,
) -> None:
    """Run a read-only SQL query over the views of all states.

    SQL is one SELECT, VALUES, TABLE, WITH or EXPLAIN statement. Through a server, a query requires
    the state:view permission for the whole installation. CSV and JSON have every row, and a table
    has at most 10,000.

    The exit status is 1 if the result may be wrong: the query names a mistyped attribute, compares
    a masked value, or misses states or rows. The rows and a warning are still printed.

    Examples:
      kl query 'select type, count(*) from inventory group by type'
      kl query "select address from inventory where tags ->> 'team' = 'shop'"
      kl query -f report.sql -format csv
    """
    if (sql is None) == (file is None):
        raise click.UsageError("give either a statement or -f FILE", ctx)

    if query_url is not None:
        ctx.ensure_object(dict)["query_url"] = query_url
    settings = settings_of(ctx)
    text = textfile.read_stream(file, code="query_refused") if file else sql or ""
    invocation = invocation_of(ctx)
    if format_of(ctx) in ("csv", "json"):
        with closing(_export(invocation, settings, text)) as result:
            answer = result.read_summary()
            _print_warnings(answer)
            if format_of(ctx) == "json":
                print_lines(_json_lines(answer, result.read_rows()))
            else:
                print_csv(_headings(answer), map(cells_of, result.read_rows()), exact=exact)
    else:
        answer = _preview(invocation, settings, text)
        _print_warnings(answer)
        _print_preview(answer)

    if (answer.incomplete or answer.truncated) and not allow_incomplete:
        raise KilolockError(
            "incomplete_result", "the result may be wrong; to accept it, add -allow-incomplete"
        )


def _export(invocation: Invocation, settings: Settings, sql: str) -> QueryFile:
    """Return the complete result."""
    if settings.query_transport != "http":
        return _run_directly(invocation, settings, lambda door: door.export(sql))
    result = QueryFile()
    try:
        invocation.connections.use_server(
            settings, lambda server: server.export_query(sql, result.file)
        )
    except BaseException:
        result.close()
        raise
    return result


def _preview(invocation: Invocation, settings: Settings, sql: str) -> Answer:
    """Return the rows that a table can have."""
    if settings.query_transport != "http":
        return _run_directly(invocation, settings, lambda door: door.ask(sql))
    encoded = invocation.connections.use_server(settings, lambda server: server.preview_query(sql))
    return msgspec.json.decode(encoded, type=Answer)


def _run_directly(
    invocation: Invocation, settings: Settings, work: Callable[["QueryDoor"], Awaitable[T]]
) -> T:
    """Run a query without a server, as a read-only role."""
    from pyengine.queries.query import Limits, QueryDoor

    async def connected() -> T:
        async with AsyncExitStack() as stack:
            url = settings.query_conninfo
            if url is None and settings.embedded:
                url = await embedded_conninfo(invocation.reporter, settings, stack, "kl_query")
            return await work(QueryDoor(url, Limits(seconds=settings.query_seconds)))

    return run(connected)


def _print_warnings(answer: Answer) -> None:
    for warning in answer.warnings:
        print_notice(f"warning: {escaped(warning)}")


def _print_preview(answer: Answer) -> None:
    rows = map(cells_of, answer.rows)
    print_table(_headings(answer), rows, lambda value: "NULL" if value is None else escaped(value))
    if answer.truncated:
        print_notice(
            f"showing only the first {count(answer.row_count, 'row')}; for all, add -format csv"
            " or -json"
        )


def _json_lines(answer: Answer, rows: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the lines of a JSON result: one for each field, and one for each row."""
    fields = msgspec.to_builtins(answer)
    del fields["rows"]
    yield b"{"
    for name, value in fields.items():
        yield b"  %s: %s," % (encode_json(name), encode_json(value))
    yield b'  "rows": ['
    for number, row in enumerate(rows, 1):
        comma = b"," if number < answer.row_count else b""
        yield b"    " + row + comma
    yield b"  ]"
    yield b"}"


def _headings(answer: Answer) -> list[str]:
    return [column.name for column in answer.columns]


COMMANDS: Final[tuple[click.Command, ...]] = (query,)
