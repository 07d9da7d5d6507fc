"""kl unmanaged: list or ignore the objects that exist in the cloud, and in no state.

`kl refresh -unmanaged` finds them. They belong to a Kilolock environment, and not to a state.
"""

import hashlib
import re
from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from itertools import groupby
from typing import Any, Final

import click

from cli.calls import call
from cli.options import TEXT, F, ListGroup, exact_option, format_of, shared_options, with_formats
from cli.output import print_csv, print_json, print_notice, print_table
from cli.state_options import add_root_option, has_state_option, selected_environment
from pyengine.client.refreshing.coverage import describe_count
from pyengine.client.text import local_time
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.hcl.quoting import quoted
from pyengine.text.wording import ago, count

# A row of a function's result.
Row = dict[str, Any]

_EXIT_FOUND: Final = 2
_CSV_COLUMNS: Final = (
    *("environment", "account", "region", "type", "name", "resource_id"),
    *("first_seen_at", "last_seen_at", "ignored_reason"),
)


def _environment_option(function: F) -> F:
    """Add -environment, and -root for the environment of a root's state."""
    text = "Use the environment of this [[root]] of .kl.toml: NAME or DIRECTORY:NAME."
    return click.option(
        "-environment",
        metavar="WORKSPACE/ENVIRONMENT",
        type=TEXT,
        help="The Kilolock environment [from the root module's backend].",
    )(add_root_option(function, text))


@click.group(cls=ListGroup, subcommand_metavar="[list] | ignore TYPE NAME")
def unmanaged() -> None:
    """List or ignore the objects that no state manages.

    kl unmanaged is short for kl unmanaged list. It shows the results of kl refresh -unmanaged,
    which lists some types of AWS, and it says what was not looked at.

    Examples:
      kl unmanaged
      kl unmanaged -import
      kl unmanaged ignore aws_iam_role 'vendor-*' -reason "installed by the vendor"
    """


@unmanaged.command("list")
@click.option("-all", "with_all", is_flag=True, help="Also show the ignored objects.")
@click.option("-import", "as_imports", is_flag=True, help="Print an import block for each object.")
@click.option(
    "-detailed-exitcode",
    is_flag=True,
    help="Exit with 1 if a list is missing or has failed, or else with 2 if there are objects.",
)
@_environment_option
@exact_option
@with_formats("table", "json", "csv")
@click.pass_context
def list_(
    ctx: click.Context,
    environment: str | None,
    *,
    with_all: bool,
    as_imports: bool,
    detailed_exitcode: bool,
    exact: bool,
) -> int:
    """List the objects that no state manages, newest first.

    Outside a root module, this covers each environment that you may view as a whole.

    Examples:
      kl unmanaged list
      kl unmanaged list -import
    """
    form = format_of(ctx)
    if as_imports and form != "table":
        raise click.UsageError("-import takes no -json and no -format", ctx)
    environment = _choose_environment(ctx, environment)
    try:
        # The gaps come first, so that a listing in between cannot make the rows look complete.
        gaps = call(ctx, "unmanaged_gaps", environment=environment)
        (counted,) = call(ctx, "count_unmanaged", environment=environment)
        rows = call(ctx, "list_unmanaged", environment=environment, all=with_all)
    except KilolockError as exc:
        if detailed_exitcode:
            exc.exit_code = EXIT_FAILED  # 2 would mean objects
        raise

    has_several = len({row["environment"] for row in [*rows, *gaps]} - {None}) > 1
    if form == "json":
        print_json(rows)
    elif form == "csv":
        print_csv(_CSV_COLUMNS, [[row[name] for name in _CSV_COLUMNS] for row in rows], exact=exact)
    elif as_imports:
        click.echo(_import_blocks(rows).encode(), nl=False)  # Terraform reads only UTF-8
    else:
        _print_objects(rows, counted, with_all=with_all, with_environment=has_several)
    if counted["lists"]:
        print_notice(f"the oldest results are from a listing {ago(counted['oldest_listed_at'])}")
    for gap in gaps:
        start = f"{gap['environment']}: " if has_several and gap["environment"] else ""
        print_notice(start + gap["message"])
    return _exit_status(rows, gaps) if detailed_exitcode else 0


def _choose_environment(ctx: click.Context, given: str | None) -> str | None:
    """Return the given environment, or the state URL's environment, or None."""
    if given is None:
        return selected_environment(ctx)
    if has_state_option(ctx):
        raise click.UsageError("give either -root or -environment", ctx)
    return given


def _exit_status(rows: Sequence[Row], gaps: Sequence[Row]) -> int:
    if any(gap["cause"] != "types" for gap in gaps):  # some types always lack a list
        return EXIT_FAILED
    return _EXIT_FOUND if any(row["ignored_reason"] is None for row in rows) else 0


def _print_objects(
    rows: Sequence[Row], counted: Row, *, with_all: bool, with_environment: bool
) -> None:
    """Print the table, and a notice about the rows that it leaves out."""
    columns = ["account", "region", "type", "name", "first seen"]
    if with_environment:
        columns.insert(0, "environment")
    if with_all:
        columns.append("ignored")
    if rows:
        print_table(columns, [[_cell(row, column) for column in columns] for row in rows])
    else:
        click.echo(
            describe_count(0, counted["problems"])
            if counted["lists"]
            else "unmanaged objects are unknown"
        )
    if counted["ignored"] and not with_all:
        print_notice(f"rules ignore {count(counted['ignored'], 'object')}; add -all to see them")


def _cell(row: Row, column: str) -> object:
    if column == "first seen":
        return ago(datetime.fromisoformat(row["first_seen_at"]))
    return row["ignored_reason" if column == "ignored" else column]


def _import_blocks(rows: Sequence[Row]) -> str:
    """Return an import block for each object, under a comment with its account and region."""

    def place(row: Row) -> tuple[str, str]:
        return row["account"], row["region"]

    # Two environments may both have found an object.
    objects = {(*place(row), row["type"], row["resource_id"]): row for row in rows}
    namesakes = Counter((row["type"], _label(row)) for row in objects.values())
    paragraphs = []
    for (account, region), keys in groupby(sorted(objects), lambda key: key[:2]):
        paragraphs.append(f"# Account {account}, {region}\n")
        for key in keys:
            row = objects[key]
            label = _label(row)
            if namesakes[row["type"], label] > 1:
                label += "_" + hashlib.sha256(repr(key).encode()).hexdigest()[:6]
            address, id_ = f"{row['type']}.{label}", quoted(row["resource_id"])
            paragraphs.append(f"import {{\n  to = {address}\n  id = {id_}\n}}\n")
    return "\n".join(paragraphs)


def _label(row: Row) -> str:
    """Return a valid name for a resource block."""
    label = "_".join(re.findall(r"[a-z0-9]+", row["name"].lower()))
    return label if label[:1].isalpha() else f"_{label}"


@unmanaged.command()
@click.argument("type_", metavar="[TYPE]", type=TEXT, required=False)
@click.argument("name", type=TEXT, required=False)
@click.option("-tag", metavar="KEY[=VALUE]", type=TEXT, help="Select objects by this tag.")
@click.option("-reason", type=TEXT, help="Why these objects are expected. Required to add a rule.")
@click.option("-list", "listing", is_flag=True, help="List the rules, except the built-in ones.")
@click.option("-remove", is_flag=True, help="Remove the rule for TYPE and NAME, or for -tag.")
@_environment_option
@shared_options
@click.pass_context
def ignore(
    ctx: click.Context,
    type_: str | None,
    name: str | None,
    tag: str | None,
    reason: str | None,
    environment: str | None,
    *,
    listing: bool,
    remove: bool,
) -> None:
    """Add a rule that ignores objects by their type and name, or by a tag.

    NAME matches an object's name or its ID, and * is a wildcard. Only kl unmanaged -all lists
    ignored objects, and they trigger no webhook. Outside a root module, a rule belongs to the
    default environment.

    Examples:
      kl unmanaged ignore aws_s3_bucket 'cdk-*' -reason "CDK's assets"
      kl unmanaged ignore -tag managed-by=pulumi -reason "the data team"
      kl unmanaged ignore -list
      kl unmanaged ignore aws_s3_bucket 'cdk-*' -remove
    """
    has_one_action = [listing, remove, reason is not None].count(True) == 1
    is_by_name = type_ is not None and name is not None and tag is None
    is_by_tag = bool(tag) and type_ is None
    has_no_selection = type_ is None and tag is None
    if not has_one_action or not (has_no_selection if listing else is_by_name or is_by_tag):
        raise click.UsageError("give TYPE and NAME or -tag, with -reason or -remove; or -list", ctx)
    environment = _choose_environment(ctx, environment)
    if listing:
        _print_rules(ctx, call(ctx, "list_unmanaged_rules", environment=environment))
        return

    rule = {"type": type_, "name": name, "tag": tag}
    function = "remove_unmanaged_rule" if remove else "ignore_unmanaged"
    affected = call(ctx, function, **rule, reason=reason, environment=environment)
    done, now = ("removed", "listed again") if remove else ("added", "now ignored")
    if format_of(ctx) == "json":
        print_json(rule | {"objects": affected})
    elif affected is None:
        click.echo(f"{done} the rule")
    else:
        click.echo(f"{done} the rule, {count(affected, 'object')} {now}")
        if environment is None and not affected and not remove:
            print_notice("the rule is for the default environment; for another, add -environment")


def _print_rules(ctx: click.Context, rules: Sequence[Row]) -> None:
    if format_of(ctx) == "json":
        print_json(rules)
        return
    columns = ("environment", "type", "name", "tag", "reason")
    print_table(
        (*columns, "by", "added"),
        [
            (*(rule[name] for name in columns), rule["actor"], local_time(rule["created_at"]))
            for rule in rules
        ],
    )


COMMANDS: Final[tuple[click.Command, ...]] = (unmanaged,)
