"""kl query: run a read-only SQL query.

The server runs the statement, or kl does so itself if it connects directly to a database. Both
return the same JSON. Its values stay undecoded (`msgspec.Raw`), so that numbers keep every digit.
"""

import re
from contextlib import AsyncExitStack
from typing import BinaryIO, Final

import click
import msgspec

from cli.calls import invocation_of
from cli.options import TEXT, Command, exact_option, format_of, settings_of, with_formats
from cli.output import print_csv, print_json, print_notice, print_table
from pyengine import textfile
from pyengine._workflows.client.connections import run
from pyengine._workflows.client.sql_client import embedded_conninfo
from pyengine._workflows.reporter import Reporter
from pyengine._workflows.text import escaped
from pyengine.settings import Settings
from pyengine.wording import count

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
@exact_option
@with_formats("table", "json", "csv")
@click.pass_context
def query(
    ctx: click.Context,
    sql: str | None,
    file: BinaryIO | None,
    query_url: str | None,
    *,
    exact: bool,
) -> None:
    """Run a read-only SQL query over the views of all states.

    SQL is one SELECT, VALUES, TABLE, WITH or EXPLAIN statement. Through a server, a query requires
    the state:view permission for the whole installation. A warning says if the result may be
    incomplete.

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
    if settings.query_transport == "http":
        encoded = invocation.connections.use_server(settings, lambda server: server.query(text))
    else:
        encoded = run(lambda: _execute(invocation.reporter, settings, text))
    _print_result(ctx, encoded, exact=exact)


def _print_result(ctx: click.Context, encoded: bytes, *, exact: bool) -> None:
    """Print the warnings and the rows of a query's JSON result, in the format of -format."""
    result = msgspec.json.decode(encoded, type=dict[str, msgspec.Raw])
    for warning in msgspec.json.decode(result.get("warnings", b"[]"), type=list[str]):
        print_notice(f"warning: {escaped(warning)}")
    if format_of(ctx) == "json":
        print_json(result)
        return

    columns = [column["name"] for column in msgspec.json.decode(result["columns"])]
    rows = [
        [_plain(value) for value in row]
        for row in msgspec.json.decode(result["rows"], type=list[list[msgspec.Raw]])
    ]
    if format_of(ctx) == "csv":
        print_csv(columns, rows, exact=exact)
    else:
        print_table(columns, rows, lambda value: "NULL" if value is None else escaped(value))
    if bytes(result["truncated"]) == b"true":
        print_notice(f"showing only the first {count(len(rows), 'row')}; narrow the query")


async def _execute(reporter: Reporter, settings: Settings, sql: str) -> bytes:
    """Return the result as JSON. A direct connection uses a read-only role."""
    from pyengine.query import Limits, QueryDoor

    async with AsyncExitStack() as stack:
        url = settings.query_conninfo
        if url is None and settings.embedded:
            url = await embedded_conninfo(reporter, settings, stack, "kl_query")
        runner = QueryDoor(url, Limits(seconds=settings.query_seconds))
        return msgspec.json.encode(await runner.ask(sql))


def _plain(value: msgspec.Raw) -> str | None:
    """Return a string without its quotes, null as None, and other JSON as it is."""
    text = bytes(value)
    if text == b"null":
        return None
    return msgspec.json.decode(text, type=str) if text.startswith(b'"') else text.decode()


COMMANDS: Final[tuple[click.Command, ...]] = (query,)
