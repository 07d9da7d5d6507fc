"""The kld entry point, and the commands serve, migrate and psql."""

import asyncio
import signal
import subprocess
import sys
from collections.abc import Sequence

import click

from pyengine import install
from pyengine.embedded import embedded, programs
from pyengine.errors import EXIT_FAILED, EXIT_USAGE, KilolockError
from pyengine.settings import Settings
from pyengine.text.streams import escape_unencodable_output
from pyengine.text.wording import describe_exhaustion, one_line
from server.commands.backup import backup, restore
from server.commands.doctor import doctor
from server.commands.environments import environment, workspace
from server.commands.help import KldGroup, examples
from server.commands.options import administrator, database_options, require_embedded, settings_of
from server.commands.policies import policy
from server.commands.rules import rule
from server.commands.tokens import token
from server.commands.usage import describe_usage_error
from server.commands.views import views


def main(args: Sequence[str] | None = None) -> None:
    """Run kld. Errors are one line on standard error; exit 1, or 2 for wrong usage."""
    escape_unencodable_output()
    try:
        code = kld.main(args=args, prog_name="kld", standalone_mode=False)
    except click.exceptions.NoArgsIsHelpError as exc:
        exc.show()
        sys.exit(EXIT_USAGE)
    except click.UsageError as exc:
        command = exc.ctx.command_path if exc.ctx else "kld"
        _fail("usage", f"{describe_usage_error(exc, args)} (see {command} --help)", EXIT_USAGE)
    except click.ClickException as exc:
        _fail("failed", one_line(exc.format_message()), exc.exit_code)
    except KilolockError as exc:
        _fail(exc.code, exc.message, exc.exit_code)
    except (RecursionError, MemoryError) as exc:
        _fail("failed", describe_exhaustion(exc), EXIT_FAILED)
    except (click.Abort, KeyboardInterrupt):
        sys.exit(130)
    sys.exit(code if isinstance(code, int) else 0)


def _fail(code: str, message: str, exit_code: int) -> None:
    click.echo(f"kld: {code}: {message}", err=True)
    sys.exit(exit_code)


@click.group(
    cls=KldGroup,
    context_settings={"help_option_names": ["-h", "-help", "--help"]},
    epilog=examples(
        "kld serve                   Start a server with an embedded database",
        "kld doctor                  Check the installation",
        "kld backup kilolock.dump    Back up all states",
        "kld token create --help     Show the options of a command",
    ),
)
@click.version_option(package_name="kilolock", prog_name="kld")
def kld() -> None:
    """Run and administer the Kilolock server.

    These commands connect to PostgreSQL directly: to the database in KL_DATABASE_URL, or else to
    the embedded one. To plan, apply or query states, use kl.
    """


kld.add_command(token)
kld.add_command(rule)
kld.add_command(policy)
kld.add_command(workspace)
kld.add_command(environment)
kld.add_command(views)
kld.add_command(doctor)
kld.add_command(backup)
kld.add_command(restore)


@kld.command(
    epilog=examples(
        "kld serve",
        "kld serve --database-url postgresql://kld@db.example.com/kilolock",
        "kld serve --listen 0.0.0.0:8443 --auth database \\",
        "  --tls-cert chain.pem --tls-key key.pem",
    )
)
@click.option("--listen", metavar="HOST:PORT", help="Address to listen on [KL_LISTEN_ADDR].")
@database_options
@click.option(
    "--auth",
    type=click.Choice(["open", "static", "database"]),
    help="How clients authenticate. open: no token, but only your own user and root; static: the"
    " token in KL_STATIC_TOKEN; database: a token from `kld token create` [KL_AUTH].",
)
@click.option(
    "--read-url",
    metavar="URL",
    help="A read replica, for state downloads and the web UI [KL_READ_URL].",
)
@click.option(
    "--query-url",
    metavar="URL",
    help="Database URL for `kl query`, whose role is a member of kl_analyst only [KL_QUERY_URL].",
)
@click.option(
    "--sql-port",
    metavar="PORT",
    help="Let BI tools on this machine read the embedded database, with the password in"
    " KL_SQL_PASSWORD [KL_SQL_PORT].",
)
@click.option(
    "--public-url",
    metavar="URL",
    help="The URL at which users reach this server. Needed for a reverse proxy and single sign-on"
    " [KL_PUBLIC_URL].",
)
@click.option("--tls-cert", metavar="FILE", help="Certificate chain for TLS [KL_TLS_CERT].")
@click.option("--tls-key", metavar="FILE", help="Private key of that certificate [KL_TLS_KEY].")
@click.option(
    "--log-format",
    type=click.Choice(["text", "json"]),
    help="Log format. json adds the ID and the duration of each request [KL_LOG_FORMAT].",
)
@click.option(
    "--insecure-open",
    is_flag=True,
    envvar="KL_INSECURE_OPEN",
    help="With --auth open, accept every user, and allow an address that other machines can reach."
    " They can then read and change all states [KL_INSECURE_OPEN].",
)
@click.pass_context
def serve(context: click.Context, /, *, insecure_open: bool, **flags: str | None) -> None:
    """Serve states over HTTP until interrupted.

    Without a database URL, an embedded PostgreSQL runs in the data directory. All kld and kl
    processes share that database, and it stops when the last of them exits.
    """
    from server import serving

    flags["listen_addr"] = flags.pop("listen")
    serving.run(settings_of(context, **flags), insecure_open=insecure_open)


@kld.command(epilog=examples("kld migrate --database-url postgresql://admin@db/kilolock"))
@database_options
@click.pass_context
def migrate(context: click.Context) -> None:
    """Install or upgrade the database schema.

    The upgrade is one transaction, so an error leaves the database unchanged. The databases of
    environments are upgraded with it. To import states from another backend, use `kl migrate from`.
    """
    outcome = asyncio.run(_migrate(settings_of(context)))
    names = ", ".join(outcome.applied) or "none"
    click.echo(f"kilolock: new migrations: {names}; functions and views: {outcome.functions}")
    for statement in outcome.advice:
        click.echo(f"kilolock: the owner of the database should also run: {statement}", err=True)
    for warning in outcome.warnings:
        click.echo(f"kilolock: warning: {warning}", err=True)


async def _migrate(settings: Settings) -> install.Outcome:
    if not settings.embedded:
        return await install.migrate(settings.database_conninfo)
    require_embedded(settings)
    async with embedded(settings.data_dir) as server:
        return await install.migrate_embedded(server)


@kld.command(
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
    epilog=examples("kld psql -c 'select * from kl.states'"),
)
@database_options
@click.argument("args", nargs=-1, type=click.UNPROCESSED)
@click.pass_context
def psql(context: click.Context, args: tuple[str, ...]) -> int:
    """Open psql as the administrator of the database. ARGS are passed to psql."""
    settings = settings_of(context)
    # Ctrl-C is for psql. psql would inherit SIG_IGN, but not a handler.
    signal.signal(signal.SIGINT, lambda *_: None)

    async def run() -> int:
        async with administrator(settings) as conninfo:
            command = programs.client("psql", conninfo, *args, data_dir=settings.data_dir)
            done = await asyncio.to_thread(lambda: subprocess.run(**command, check=False))
            return done.returncode

    return asyncio.run(run())
