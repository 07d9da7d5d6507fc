"""Earlier releases: what record_release.py saved of them, and their source from git."""

import json
import lzma
import shlex
import subprocess
import sys
import tomllib
from contextlib import contextmanager
from functools import cache
from pathlib import Path

import pytest

from pyengine.embedded import programs
from tests.provider_stub.install import install_stub
from tests.support.modules.terraform import environment
from tests.support.processes import shortcuts
from tests.support.servers.catalogs import with_small_catalog
from tests.support.servers.engine import PREFIX, ask, delta
from tests.support.states.documents import encoded, resource, state

ROOT = Path(__file__).parents[3]
RECORDS = ROOT / "tests" / "compatibility" / "releases"
FORMAT_1, FORMAT_2 = "6c6b1b9", "1be1d32"
LATEST = "c75833e"  # the quick tests upgrade only this release
RELEASES = sorted(path.name.partition(".")[0] for path in RECORDS.glob("*.json.xz"))
# Every CI run tests these on each PostgreSQL, with users' views, from a backup, and with the
# whole catalog.
FULLY_TESTED = (FORMAT_1, LATEST)
# It upgrades these once. Each is the last release with its format of stored data.
FORMATS = (
    *FULLY_TESTED,
    FORMAT_2,
    "0a484fb",
    "64da49f",
    "dc19124",
    "68f1387",
    "1139e41",
    "a4c855e",
    "40ca17b",
    "b86680a",
    "dffd939",
    "0519b36",
    "c0fd510",
    "9cb378a",
    "80e4670",
)

_SECRET = {"name": "password", "type": "string", "optional": True, "sensitive": True}
_TEXTS = [{"name": name, "type": "string", "optional": True} for name in ("id", "size")]
_LOGIN = {"type_name": "login", "nesting": "LIST", "block": {"attributes": [_SECRET]}}
_WIDGET = {
    "schema": {"version": 0, "block": {"attributes": [*_TEXTS, _SECRET], "block_types": [_LOGIN]}},
    "provider_schema": {"version": 0, "block": {"attributes": _TEXTS[1:]}},
    "reads": [{"new_state_json": {"id": "w", "size": "XL", "password": "walnut-2", "login": []}}],
}


def as_params(*, in_gate=FULLY_TESTED, without=()):
    """Return the releases as pytest's parameters. Those outside `in_gate` are costly."""
    params = []
    for commit in RELEASES:
        marks = [] if commit == LATEST else [pytest.mark.slow]
        if commit not in in_gate:
            marks.append(pytest.mark.costly)
        if commit not in without:
            params.append(pytest.param(commit, marks=marks))
    return params


@cache
def record(commit):
    """Return what a release reported about its database. To read the file, use xzless."""
    return json.loads(lzma.decompress((RECORDS / f"{commit}.json.xz").read_bytes()))


def load(commit, conninfo):
    """Load the dump of a release into an empty database. The roles must exist."""
    script = lzma.decompress((RECORDS / f"{commit}.sql.xz").read_bytes())
    if shortcuts.are_allowed and commit not in FULLY_TESTED:
        script = with_small_catalog(script)
    psql = programs.client("psql", conninfo, "-Xq1", "-v", "ON_ERROR_STOP=1", "-f", "-")
    subprocess.run(**psql, input=script, check=True, stdout=subprocess.DEVNULL)


class Checkout:
    """The kl and kld of a commit, with the dependencies that are installed now."""

    def __init__(self, commit, directory):
        archive = subprocess.run(
            ["git", "archive", commit, "cli", "server", "pyengine", "sql", "pyproject.toml"],  # noqa: S607
            cwd=ROOT,
            check=True,
            stdout=subprocess.PIPE,
        )
        subprocess.run(["tar", "-xC", directory], input=archive.stdout, check=True)  # noqa: S607
        version = tomllib.loads((directory / "pyproject.toml").read_text())["project"]["version"]
        metadata = directory / f"kilolock-{version}.dist-info"
        metadata.mkdir()
        (metadata / "METADATA").write_text(f"Name: kilolock\nVersion: {version}\n")
        self._prelude = f"import sys; sys.path.insert(0, {str(directory)!r})"
        self.kl = self.python("from cli.main import main; main()")
        self.kld = self.python("from server.commands import main; main()")

    def python(self, code):
        return (sys.executable, "-c", f"{self._prelude}; {code}")

    def run(self, line, cwd, **variables):
        """Run a command line that starts with kl or kld, and return its output."""
        program, *words = shlex.split(line)
        command, env = [*getattr(self, program), *words], environment(**variables)
        done = subprocess.run(
            command, cwd=cwd, env=env, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, (line, done.stdout, done.stderr)
        return done.stdout

    @contextmanager
    def serving(self, database):
        """Run kld serve inside the block, and lend its URL."""
        env = environment(
            KL_DATABASE_URL=database.conninfo(),
            KL_QUERY_URL=database.conninfo("kl_query"),
            KL_INSECURE_OPEN="true",  # otherwise 0.19 needs pyroute2, which is no longer installed
        )
        command = [*self.kld, "serve", "--listen", "127.0.0.1:0"]
        with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process.stdout.readline().split()[-1]
            finally:
                process.terminate()


def write_inputs(directory):
    """Write the files that the recorded command lines name."""
    install_stub(directory / "plugins", _WIDGET)
    (directory / "config.json").write_text('{"size": "S"}')
    (directory / "state.json").write_bytes(encoded(state(1, resource("a"))))


def rows(conn, query):
    conn.execute("set timezone = 'UTC'")
    return [row for (row,) in conn.execute(f"select to_jsonb(q) from ({query}) as q")]


def protocol_responses(backend):
    """Run an apply and some operations over the state engine protocol, on a new state."""
    backend.post(state(1, resource("a"), resource("b"))).raise_for_status()
    responses = {"capabilities": backend.request("GET", f"{PREFIX}/capabilities").json()}
    address, run = "terraform_data.a", {}

    def send(path, **fields):
        responses[path] = ask(backend, path.format(**run), **run, **fields)
        return responses[path]

    send("state/resolve")
    send("scope/expand", selectors=[{"kind": "resource_address", "value": address}])
    send("state/slice", addresses=[address])
    run["apply_id"] = send("apply-runs/begin", actor="ann")["id"]
    send("reservations/acquire", holder="ann", want=[{"address_glob": address, "mode": "write"}])
    send("reservations/renew", lease_seconds=60)
    send("terraform-lock/acquire", holder="ann")
    changed = resource("a", {"schema_version": 0, "attributes": {"id": "changed"}})
    send("state/commit", base_serial=1, mode="delta", delta=delta(changed))
    send("terraform-lock/release")
    send("reservations/release")
    send("apply-runs/{apply_id}/finish", status="committed")
    run.clear()
    for step in ("preview", "apply"):
        send(f"resource-rollback/{step}", address=address, to="v1")
        send(f"resource-move/{step}", address=address, to="terraform_data.c")
        send(f"resource-remove/{step}", address="terraform_data.b")
    return responses


def lost_fields(old, new):
    """Return the JSON fields of `old` that `new` lacks, or has with another type."""
    return sorted(set(_fields(old)) - set(_fields(new)))


def _fields(value, path=""):
    yield path
    if value is not None:
        yield f"{path}: {'number' if type(value) in (int, float) else type(value).__name__}"
    if isinstance(value, dict):
        for name, item in value.items():
            yield from _fields(item, f"{path}.{name}")
    elif isinstance(value, list):
        for item in value:
            yield from _fields(item, f"{path}[]")
