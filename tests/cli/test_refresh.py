"""kl refresh, kl drift and kl provider, with providers that play scenarios."""

import json
import signal
import subprocess
from pathlib import Path
from urllib.parse import quote

import pytest

from cli.commands.refresh import refresh
from tests.support.clouds.refreshing import PROVIDER, SOURCE, Refreshing, error, thing, widget
from tests.support.processes.client import Kl, Place, start
from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import Database
from tests.support.states.documents import instance, resource

pytestmark = pytest.mark.slow

KEYS = [
    "state", "run", "status", "dry run", "from version", "to version", "resources checked",
    "resources changed", "resources deleted", "resources failed", "resources superseded",
    "resources skipped", "error",
]  # fmt: skip

ARGUMENTS = [
    {"name": "region", "type": "string", "required": True},
    {"name": "token", "type": "string", "optional": True, "sensitive": True},
]
SCHEMA = {"version": 0, "block": {"attributes": ARGUMENTS}}


@pytest.fixture
def stub(cli_database: Database, tmp_path: Path, request: pytest.FixtureRequest) -> Refreshing:
    """A state named after the test, and a folder for its providers."""
    return Refreshing(cli_database, tmp_path / "mirror", request.node.name)


@pytest.fixture
def here(kl: Kl, stub: Refreshing, monkeypatch: pytest.MonkeyPatch) -> Kl:
    """`kl` that uses the database and finds the providers."""
    monkeypatch.setenv("KL_DATABASE_URL", stub.database.conninfo())
    monkeypatch.setenv("KL_PROVIDER_PATH", str(stub.mirror))
    monkeypatch.setenv("HOME", "/nonexistent")
    return kl


@pytest.fixture
def both(at: Kl, here: Kl, place: Place, monkeypatch: pytest.MonkeyPatch) -> Kl:
    """`here`, in the database and through a server."""
    del at
    if "KL_DATABASE_URL" not in place.env:
        monkeypatch.delenv("KL_DATABASE_URL")
    return here


def _pairs(out: bytes) -> dict[str, str]:
    lines = out.decode().splitlines()[: len(KEYS)]
    return {key: line.removeprefix(key).strip() for key, line in zip(KEYS, lines, strict=True)}


def test_dry_run_and_refresh(both: Kl, stub: Refreshing) -> None:
    changed, gone = {"new_state_json": thing("b", size=2)}, {"new_state_json": None}
    stub.provider(reads_by_id={"b": changed, "c": gone})
    stub.put(widget("a"), widget("b"), widget("c"), serial=41)
    dry = both("refresh", stub.name, "--dry-run")
    assert (dry.exit_code, dry.err) == (0, "")
    found = _pairs(dry.out)
    assert (found["from version"], found["to version"]) == ("v1, serial 41", "-")
    assert (found["resources checked"], found["resources changed"]) == ("3", "2")
    assert found["resources deleted"] == "1"
    assert dry.out.decode().splitlines()[len(KEYS) :] == [
        "drift addresses:", "  widget_thing.b", "  widget_thing.c", "deleted:", "  widget_thing.c",
    ]  # fmt: skip
    done = both("refresh", stub.name, "--actor", "nightly@ci", "--concurrency", "1")
    assert _pairs(done.out)["to version"] == "v2, serial 42"
    assert stub.last_run()["actor"] == "nightly@ci"
    again = both("refresh", stub.name, "-json").json
    assert (again["changes"], again["from_serial"], again["to_serial"]) == ([], 42, 42)


def test_a_deletion_that_nothing_confirms(here: Kl, stub: Refreshing) -> None:
    stub.provider(reads_by_id={"a": {"new_state_json": None}})
    stub.put(widget("a"))
    done = here("refresh", stub.name)
    assert (done.exit_code, stub.instances().keys()) == (0, {"a"})
    assert done.err.startswith("kl: 1 deleted object stayed in the state, because ")
    assert "add -accept-deletions" in done.err
    done = here("refresh", stub.name, "-accept-deletions")
    assert (done.exit_code, done.err, stub.instances().keys()) == (0, "", set())


def test_relative_paths(here: Kl, stub: Refreshing) -> None:
    """Providers run in the Terraform folder. Elsewhere, no file counts as deleted."""
    stub.provider(has_files=True)
    stub.put(widget("a"))
    folder = Path("configuration").absolute()
    folder.mkdir()
    (folder / "a").touch()
    assert here("refresh", stub.name).exit_code == 0
    assert (stub.instances().keys(), stub.drift()) == ({"a"}, {"widget_thing.a": "deleted"})
    assert stub.last_run()["folder"] == str(Path.cwd())
    assert here("-chdir", str(folder), "refresh", stub.name).exit_code == 0
    assert stub.drift() == {}
    run = stub.last_run()
    assert (run["folder"], run["providers"]) == (str(folder), {SOURCE: stub.version})


def test_schema_upgrades_belong_into_the_terraform_folder(here: Kl, stub: Refreshing) -> None:
    stub.provider()
    stub.put(widget("a", instance(thing("a"))))
    assert here("refresh", stub.name, "-json").json["changes"] == []
    Path(".terraform").mkdir()
    for state, kinds in (("another", []), (stub.name, ["normalized"])):
        config = {"address": f"http://127.0.0.1:8080/v1/states/{quote(state)}"}
        record = {"version": 3, "backend": {"type": "http", "config": config}}
        Path(".terraform/terraform.tfstate").write_text(json.dumps(record))
        found = here("refresh", stub.name, "-json").json["changes"]
        assert [change["kind"] for change in found] == kinds


def test_failures(here: Kl, stub: Refreshing) -> None:
    stub.provider(
        reads_by_id={
            "a": error("no access\nat all\x1b[31m"),
            "b": {"new_state_json": thing("b")} | error("careful", severity="WARNING"),
        }
    )
    lost = 'provider["registry.terraform.io/acme/lost"]'
    # OpenTofu's for_each gives each instance a provider address of its own.
    each = [widget(name, provider=f'{lost}.each["{name}"]') for name in "cde"]
    stub.put(widget("a"), widget("b"), *each)
    done = here("refresh", stub.name)
    assert (done.exit_code, done.err) == (1, "")
    assert _pairs(done.out)["status"] == "failed"
    lines = done.out.decode().splitlines()[len(KEYS) :]
    assert "  widget_thing.a: no access at all\\x1b[31m" in lines
    assert lines[-2:] == ["warnings:", "  widget_thing.b: careful"]
    [shared] = [line for line in lines if " and 2 more: " in line]
    assert "acme/lost is not installed; run terraform init" in shared


def test_a_crash(here: Kl, stub: Refreshing) -> None:
    stub.provider(crash_on_read=1, panic="panic: nil map\n\ngoroutine 1 [running]:")
    stub.put(widget("a"), widget("b"))
    done = here("refresh", stub.name, "--parallelism", "1")
    assert done.exit_code == 1
    assert b"goroutine" not in done.out
    assert done.err.count("goroutine 1 [running]:") == 1


@pytest.mark.variant
def test_fail_fast_and_the_search_path(
    here: Kl, stub: Refreshing, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("KL_PROVIDER_PATH")
    stub.provider(reads=[error("no access")])
    stub.put(widget("a"), widget("b"))
    flags = ("--fail-fast", "--parallelism=1", f"--provider-search-path={stub.mirror}")
    assert here("refresh", stub.name, *flags).exit_code == 1
    assert len(stub.calls("ReadResource")) == 1


@pytest.mark.parametrize(("cpus", "concurrency"), [(7, 7), (None, 1)])
def test_one_provider_runs_for_each_cpu(monkeypatch, cpus, concurrency):
    monkeypatch.setattr("os.cpu_count", lambda: cpus)
    assert refresh.make_context("refresh", ["prod"]).params["concurrency"] == concurrency


def test_wrong_usage(both: Kl, stub: Refreshing) -> None:
    assert both("refresh", "no-such-state").err.startswith("kl: state_not_found: ")
    assert both("refresh", stub.name, "--parallelism", "0").exit_code == 2


@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 130), (signal.SIGTERM, 143)])
def test_signals(stub: Refreshing, number: signal.Signals, code: int) -> None:
    stub.provider(hang_on=["ReadResource"])
    stub.put(widget("a"))
    env = {"KL_DATABASE_URL": stub.database.conninfo(), "KL_PROVIDER_PATH": str(stub.mirror)}
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with start("refresh", stub.name, env=env, **pipes) as process:
        try:
            wait_for(lambda: stub.calls("ReadResource"))
            process.send_signal(number)
            out, err = process.communicate(timeout=60)
        finally:
            process.kill()
    assert (process.returncode, out) == (code, b"")
    assert err.rstrip() == b"kl: cancelled: the refresh was interrupted and wrote nothing"
    assert len(stub.calls("Stop")) == 1
    assert stub.last_run()["status"] == "cancelled"


@pytest.mark.costly
def test_a_killed_refresh_is_not_running(here: Kl, stub: Refreshing) -> None:
    stub.provider(hang_on=["ReadResource"])
    stub.put(widget("a"))
    env = {"KL_DATABASE_URL": stub.database.conninfo(), "KL_PROVIDER_PATH": str(stub.mirror)}
    with start("refresh", stub.name, env=env) as process:
        try:
            wait_for(lambda: stub.calls("ReadResource"))
            _pass_a_minute(stub)
            wait_for(lambda: "running:" in here("status", stub.name).lines)  # it is renewed
        finally:
            process.kill()
    _pass_a_minute(stub)
    assert "running:" not in here("status", stub.name).lines
    run = stub.last_run()
    assert (run["status"], run["error_summary"]) == ("failed", "the client was killed")


def _pass_a_minute(stub: Refreshing) -> None:
    with stub.database.connect("postgres") as conn:
        conn.execute(
            "update kl_internal.refresh_runs set renewed_at = renewed_at - interval '1 minute'"
            " where id = %s",
            (stub.last_run()["refresh_run_id"],),
        )


def test_drift(at: Kl, stub: Refreshing) -> None:
    stub.provider(
        reads_by_id={
            "a": {"new_state_json": thing("a", size=2, secret="new")},
            "b": {"new_state_json": None},
        }
    )
    stub.put(widget("a"), widget("b"))
    never = at("drift", stub.name)
    assert never.out == b"drift is unknown\n"
    assert never.err.startswith(f"kl: {stub.name} was never refreshed; run: kl refresh ")
    as_json = at("drift", stub.name, "-json")
    assert (as_json.out, as_json.err) == (b"[]\n", never.err)
    stub.refresh()
    assert at("drift", stub.name).err.startswith(f"kl: {stub.name} was last refreshed ")
    lines = at("drift", stub.name).out.decode().splitlines()
    rows = [line.split() for line in lines[1:]]
    assert [row[1:3] + row[4:5] for row in rows] == [
        ["widget_thing.a", "changed", "secret"],
        ["widget_thing.a", "changed", "size"],
        ["widget_thing.b", "deleted", "-"],
    ]
    table = at("drift", "--format", "csv", stub.name).out.decode().splitlines()
    assert table[1].startswith(f'{stub.name},widget_thing.a,changed,"secret, size",2,')

    stub.put(widget("c"), widget("a", *stub.document()["resources"][0]["instances"]), serial=3,
             source="http_backend")  # fmt: skip
    lines = at("drift", stub.name).out.decode().splitlines()
    assert lines[0] == "older drift, not reverted by a later apply:"
    done = at(
        "drift", "accept", "-state", stub.name, "widget_thing.a", "-reason", "known, see ticket 7"
    )
    assert (done.exit_code, done.out.decode()) == (0, f"{stub.name}: accepted 1 change\n")
    [left] = at("drift", stub.name, "-json").json
    assert left["address"] == "widget_thing.b"
    unknown = at("drift", "accept", "-state", stub.name, "widget_thing.x", "--reason", "y")
    assert unknown.err.startswith("kl: address_not_found: ")
    assert at("drift", "no-such-state").err.startswith("kl: state_not_found: ")
    assert at("drift", "accept", "-state", stub.name, "widget_thing.a").exit_code == 2
    assert at("drift", "accept", "-state", stub.name, "-reason", "y").exit_code == 2
    for code in (0, 1):
        done = at("drift", "accept", "-state", stub.name, "-older", "-reason", "not needed")
        assert done.exit_code == code
    assert at("drift", stub.name).out == b"no drift\n"


def _configure(
    here: Kl, state: str, folder: Path, config: object, *arguments: str
) -> tuple[int, str]:
    """Configure a provider from a file; return the exit code and all that was printed."""
    file = folder / "config.json"
    file.write_text(config if isinstance(config, str) else json.dumps(config))
    done = here("provider", "configure", "-state", state, *arguments, "--from-json", str(file))
    return done.exit_code, done.out.decode() + done.err


def test_configure_get_list_remove(both: Kl, stub: Refreshing, tmp_path: Path) -> None:
    west = f'module.net.{PROVIDER}.west["eu"]'
    stub.provider(provider_schema=SCHEMA)
    stub.put(widget("a"), widget("b", provider=west))
    config = {"region": "eu", "token": {"env": "TOKEN"}}
    done = _configure(both, stub.name, tmp_path, config, "acme/widget")
    assert done == (0, f"{stub.name}: {PROVIDER} configured\n")
    done = _configure(both, stub.name, tmp_path, {"region": "us"}, west)
    assert done == (0, f"{stub.name}: {west} configured\n")
    assert both("provider", "get", "-state", stub.name, "acme/widget").json == config
    listed = both("provider", "list", stub.name, "-json").json
    assert [(row["provider"], row["arguments"]) for row in listed] == [
        (west, ["region"]),
        (PROVIDER, ["region", "token"]),
    ]
    assert both("provider", "remove", "-state", stub.name, "acme/widget").exit_code == 0
    for command in ("get", "remove"):
        done = both("provider", command, "-state", stub.name, "acme/widget")
        assert (done.exit_code, done.err[:23]) == (1, "kl: address_not_found: ")


def test_both_registries_name_one_provider(here: Kl, stub: Refreshing, tmp_path: Path) -> None:
    """OpenTofu changes the name of the registry in a state of Terraform."""
    tofu = PROVIDER.replace("terraform.io", "opentofu.org")
    stub.provider(provider_schema=SCHEMA)
    stub.put(widget("a"))
    done = _configure(here, stub.name, tmp_path, {"region": "eu"}, "acme/widget")
    assert done == (0, f"{stub.name}: {PROVIDER} configured\n")
    stub.put(widget("a", provider=tofu), serial=2)
    [row] = here("provider", "verify", stub.name, "-json").json
    assert (row["provider"], row["is_configured"], row["problem"]) == (tofu, True, None)
    # The new configuration counts, and not the one with the old name.
    done = _configure(here, stub.name, tmp_path, {"region": "us"}, "acme/widget")
    assert done == (0, f"{stub.name}: {tofu} configured\n")
    assert here("provider", "get", "-state", stub.name, "acme/widget").json == {"region": "us"}
    assert len(here("provider", "list", stub.name, "-json").json) == 1
    assert here("provider", "remove", "-state", stub.name, "acme/widget").exit_code == 0
    assert here("provider", "list", stub.name, "-json").json == []
    _, output = _configure(here, stub.name, tmp_path, {"region": "eu"}, "acme/widget", "-alias=x")
    assert "no resource in the state uses this provider block" in output


def test_secrets(here: Kl, stub: Refreshing, tmp_path: Path) -> None:
    stub.provider(provider_schema=SCHEMA)
    stub.put(widget("a"))
    config = {"region": "eu", "token": "t0p-secret"}
    code, output = _configure(here, stub.name, tmp_path, config, SOURCE)
    assert (code, output[:36]) == (1, "kl: invalid_request: token: secret; ")
    assert "t0p-secret" not in output
    assert _configure(here, stub.name, tmp_path, config, SOURCE, "--allow-literal-secrets")[0] == 0
    assert b"t0p-secret" not in here("provider", "list", stub.name).out
    # Without the program, nobody knows which arguments are secret.
    _, output = _configure(here, stub.name, tmp_path, {"region": "eu", "n": 3}, "acme/unknown")
    assert "region: may be secret" in output
    config = {"region": {"env": "REGION"}, "n": 3}
    assert _configure(here, stub.name, tmp_path, config, "acme/unknown")[0] == 0


def test_a_refresh_prints_no_secrets(both: Kl, stub: Refreshing, tmp_path: Path) -> None:
    new = {"a": {"new_state_json": thing("a", secret="planted")}}
    stub.provider(provider_schema=SCHEMA, reads_by_id=new)
    old = instance(thing("a", secret="planted"), schema_version=1)
    broken = widget("c", old | {"private": "planted!"})
    config, options = {"region": "eu", "token": "planted"}, (SOURCE, "-allow-literal-secrets")
    for serial, more in enumerate(([broken], [])):
        stub.put(widget("a"), widget("b", old), *more, serial=serial, checks_forms=False)
        assert _configure(both, stub.name, tmp_path, config, *options)[0] == 0
        for option in ("-dry-run", "-json", "-actor=ann"):
            done = both("refresh", stub.name, option)
            assert done.exit_code == len(more)
            assert "planted" not in done.out.decode() + done.err


@pytest.mark.parametrize(
    ("config", "words"),
    [
        ({}, "region: a value is required"),
        ({"region": "eu", "zone": "a"}, "there is no argument 'zone'"),
        ({"region": ["s3cret"]}, "region: "),
        ('{"region": s3cret}', "is not a JSON object"),
        ('["s3cret"]', "is not a JSON object"),
    ],
)
def test_invalid_configurations(
    here: Kl, stub: Refreshing, tmp_path: Path, config: object, words: str
) -> None:
    stub.provider(provider_schema=SCHEMA)
    stub.put(widget("a"))
    code, output = _configure(here, stub.name, tmp_path, config, "acme/widget")
    assert code == 1
    assert words in output
    assert "s3cret" not in output


def test_verify(both: Kl, stub: Refreshing, monkeypatch: pytest.MonkeyPatch) -> None:
    stub.provider(provider_schema=SCHEMA)
    optional = {"block": {"attributes": ARGUMENTS[1:]}}
    stub.provider("acme/refusing", provider_schema=optional, configure=error("no credentials"))
    refusing, nowboth = (
        f'provider["registry.terraform.io/acme/{n}"]' for n in ("refusing", "nowboth")
    )
    stub.put(
        widget("a"),
        widget("b", provider=f"{PROVIDER}.west"),
        widget("c", provider=refusing),
        widget("d", provider=nowboth),
        widget("e", type="widget_other", provider=f"{PROVIDER}.other"),
        resource("f"),
    )
    stub.configure(PROVIDER, {"region": {"env": "REGION"}})
    stub.configure(f"{PROVIDER}.other", {"region": "eu"})
    monkeypatch.setenv("REGION", "eu")
    done = both("provider", "verify", stub.name, "-json")
    assert done.exit_code == 1
    found = {row["provider"]: row for row in done.json}
    assert (found[PROVIDER]["version"], found[PROVIDER]["problem"]) == (stub.version, None)
    assert found['provider["terraform.io/builtin/terraform"]']["version"] == "builtin"
    assert "kl provider configure -from ." in found[f"{PROVIDER}.west"]["problem"]
    assert found[refusing]["problem"].startswith("no credentials (no configuration is stored ")
    assert "is not installed" in found[nowboth]["problem"]
    assert found[f"{PROVIDER}.other"]["problem"] == "unknown resource type widget_other"
    stub.put(widget("a"), serial=2)
    assert both("provider", "verify", stub.name).exit_code == 0
