"""kl check: run the policies on today's states, or on plans from any tool.

A policy is a SQL query on the states of one Kilolock environment, which is a namespace of states.
Each row that it returns is a violation. With plans, it sees the states as they will be after the
apply, and only new rows count. client/checking does the work.

The command also looks for links, which tie an object of a plan to another state: for example, that
state uses or manages an object that the plan destroys.
"""

import os
import sys
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final

import click

from cli.calls import call, invocation_of
from cli.options import TEXT, Command, format_of, settings_of, shared_options
from cli.output import print_json
from cli.state_options import has_state_option, refuse_root, slice_of, state_option
from pyengine.client.checking.given_plans import (
    GivenPlan,
    compare_with_state,
    find_configuration,
    find_state,
    read_configuration,
)
from pyengine.client.checking.run import Checked, Users, check_states
from pyengine.client.conflicts import links
from pyengine.client.planning.reporting.summary import as_markdown
from pyengine.client.policies.plan_json import parse_plan
from pyengine.client.policies.report import Report
from pyengine.client.text import escaped
from pyengine.errors import EXIT_FAILED
from pyengine.policies.messages import Policy
from pyengine.text import textfile
from pyengine.text.wording import count

_EXIT_VIOLATIONS: Final = 3  # 2 means wrong usage


@click.command(cls=Command)
@click.argument("arguments", metavar="[[STATE=]PLAN]...", nargs=-1, type=TEXT)
@state_option
@click.option(
    "-policy",
    "files",
    metavar="FILE",
    multiple=True,
    type=click.File("rb"),
    help="Try this policy instead of the stored ones, as kl query would. Repeatable.",
)
@click.option(
    "-ignore-policy",
    "ignored",
    metavar="NAME",
    multiple=True,
    type=TEXT,
    help="List this policy's violations, but do not fail for them. Repeatable.",
)
@click.option(
    "-environment",
    metavar="WORKSPACE/ENVIRONMENT",
    type=TEXT,
    help="Without a plan, check only this environment [all; with -policy, the default one].",
)
@click.option(
    "-summary",
    metavar="FILE",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write a Markdown summary to this file.",
)
@shared_options
@click.pass_context
def check(
    ctx: click.Context,
    arguments: Sequence[str],
    files: Sequence[BinaryIO],
    ignored: Sequence[str],
    environment: str | None,
    summary: Path | None,
) -> None:
    """Check the current states, or plans from any tool, against the policies.

    Without a plan, list today's violations. With plans, list the violations that they add together,
    and the users of the objects that they destroy.

    PLAN is a file with the output of terraform show -json, or - for standard input. STATE is the
    name of its state, or the location from which that state was imported.

    The exit status is 3 if a mandatory policy is violated, or if a plan destroys an object that
    another state manages. It is 1 after an error, or if a mandatory policy could not run.

    Examples:
      kl check
      kl check prod/network=network.json prod/app=app.json -summary check.md
      kl check s3://acme-states/prod/app.tfstate=plan.json
      kl check -policy draft.sql
    """
    if arguments and environment is not None:
        raise click.UsageError("a plan's state selects its environment; omit -environment", ctx)
    if summary:  # the summary of an earlier run must not pass for that of a failed one
        summary.write_text("", encoding="utf-8")

    policies = [_read_policy(file) for file in files]
    plans = _read_given_plans(ctx, arguments)
    checked = check_states(
        invocation_of(ctx),
        settings_of(ctx),
        plans,
        environment=environment,
        policies=policies,
        ignored=ignored,
    )
    report, users, status = checked.policies, checked.users, _exit_status(checked)

    notices = list(filter(None, map(GivenPlan.describe_mismatch, plans)))
    notices += _describe_users(users)
    totals = _totals(report, has_plans=bool(plans))
    if summary:
        title = report.title("Check failed" if status else "Check passed")
        text = as_markdown(title, totals, (), (), report.notices() + notices, report.callouts())
        summary.write_text(text, encoding="utf-8")
    if format_of(ctx) == "json":
        print_json(
            {
                "passed": status == 0,
                "policies": report.policies,
                "notices": report.notices() + notices,
                "other_states": _list_users(users),
            }
        )
    else:
        click.echo("\n".join(map(escaped, [*report.lines(), *notices, totals])))
    ctx.exit(status)


def _read_policy(file: BinaryIO) -> Policy:
    name = Path(getattr(file, "name", "-")).stem
    return Policy(escaped(name), textfile.read_stream(file, code="query_refused"))


def _read_given_plans(ctx: click.Context, arguments: Sequence[str]) -> list[GivenPlan]:
    """Read arguments of the form [STATE=]FILE."""
    pairs = [_split_argument(argument) for argument in arguments]
    unnamed = [file for name, file in pairs if not name]
    if len(unnamed) > 1:
        raise click.UsageError("name the state of each plan, as in prod/network=plan.json", ctx)
    if has_state_option(ctx) and not unnamed:
        option = "-state" if "state" in ctx.ensure_object(dict) else "-root"
        raise click.UsageError(f"{option} names the state of a plan that has no STATE=", ctx)
    return [_read_given_plan(ctx, name, file, is_alone=len(pairs) == 1) for name, file in pairs]


def _read_given_plan(ctx: click.Context, name: str, file: str, *, is_alone: bool) -> GivenPlan:
    """Parse one plan, find its state, and compare the two."""
    if file == "-":
        plan = parse_plan(sys.stdin.buffer.read(), "standard input")
    else:
        plan = parse_plan(Path(file).expanduser().read_bytes(), file)

    name = name or ctx.ensure_object(dict).get("state", "")
    if "state" in ctx.ensure_object(dict):
        refuse_root(ctx)
    state, slice_name = find_state(partial(call, ctx), name, plan) if name else slice_of(ctx)
    given = compare_with_state(partial(call, ctx), plan, file, state, slice_name)
    if not name:
        return replace(given, configuration=read_configuration(Path.cwd()))
    directories = [Path(file).expanduser().absolute().parent]
    if is_alone:  # several plans cannot all be from the current directory
        directories.append(Path.cwd())
    return replace(given, configuration=find_configuration(plan, directories))


def _split_argument(argument: str) -> tuple[str, str]:
    """Return the state, or "", and the file. Both may contain "=", so an existing file decides."""
    parts = argument.split("=")
    for number in range(len(parts)):
        state, file = "=".join(parts[:number]), "=".join(parts[number:])
        # Unlike Path.exists, this is false for "", and for a name that is too long.
        if file == "-" or os.path.exists(os.path.expanduser(file)):  # noqa: PTH110, PTH111
            return state, file
    url, _, query = argument.partition("?")
    if "://" in url and query:  # any part of it may be a SAS token
        raise click.UsageError(f"no existing file follows {url}; write URL=plan.json")
    return state, file


def _exit_status(checked: Checked) -> int:
    """Return the exit status. A mandatory policy that could not run outranks any violation."""
    if any(result.error for result in checked.policies.blocking):
        return EXIT_FAILED
    return _EXIT_VIOLATIONS if checked.verdict.refusal else 0


def _totals(report: Report, *, has_plans: bool) -> str:
    if not report.policies:
        return "No policies are stored."
    violations = sum(result.violation_count for result in report.policies)
    parts = [
        count(len(report.policies), "policy", "policies"),
        count(violations, "new violation" if has_plans else "violation"),
    ]
    if report.unchecked_total:
        parts.append(report.unchecked_total)
    if errors := sum(result.error is not None for result in report.policies):
        parts.append(count(errors, "error"))
    return f"{', '.join(parts)}."


def _describe_users(users: Sequence[Users]) -> list[str]:
    notices = []
    for state, state_links in users:
        notices += [
            line.replace("the plan", f"the plan of {state}", 1)
            for line in links.warnings(state_links)
        ]
    return notices


def _list_users(users: Sequence[Users]) -> list[dict[str, str | None]]:
    """Return the links as rows for -json, except those that only report an incomplete search."""
    rows = []
    for state, state_links in users:
        rows += [
            {
                "state_name": state,
                "address": link.address,
                "relation": link.relation.name.lower(),
                "other_state": link.state,
                "other_address": link.other_address,
                "attribute": link.attribute,
            }
            for link in state_links
            if link.relation is not links.Relation.UNSEARCHED
        ]
    return rows


COMMANDS: Final[tuple[click.Command, ...]] = (check,)
