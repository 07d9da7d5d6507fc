"""The provider relay verifies its plugins, keeps its cache sound, and leaves nothing behind."""

import fcntl
import os
import re
import shutil
import signal
import struct
import subprocess
import tempfile
import termios
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from pyengine.client.terraform.relay.plugins import satisfies
from tests.support.clouds.relay import relaying, running_api, was_relayed
from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import OLD_BINARIES, Terraform, programs
from tests.support.processes.leftovers import is_alive
from tests.support.processes.waiting import wait_for

pytestmark = pytest.mark.slow

PET = 'resource "random_pet" "a" {}\n'
REQUIRED = "terraform {\nrequired_providers {\nrandom = %s\n}\n}\n"


@pytest.fixture
def pet(terraform):
    install_providers(terraform, "random")
    terraform.variables["XDG_CACHE_HOME"] = str(terraform.folder.parent / "cache")
    terraform.write(PET + 'module "m" { source = "./m" }\n')
    terraform.write("", "m/main.tf")
    terraform("init")
    return terraform


def _schemas(terraform):
    return sorted(Path(terraform.variables["XDG_CACHE_HOME"]).glob("kilolock/providers/schemas/*"))


def _assert_refused(terraform, message):
    done = relaying(terraform).attempt("plan")
    assert done.exit_code == 1, done
    assert message in " ".join(done.err.split()), done


def test_a_changed_plugin_is_refused(pet):
    assert was_relayed(relaying(pet).attempt("plan"), "random")  # its hash is now cached
    (plugin,) = pet.folder.glob(".terraform/providers/*/*/random/*/*/terraform-provider-*")
    copy = shutil.copy(plugin, pet.folder / "copy")
    with copy.open("ab") as file:
        file.write(b"\0")
    copy.replace(plugin)
    _assert_refused(pet, "does not match any of the checksums")


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("m/main.tf", REQUIRED % '{ source = "hashicorp/random", version = "< 3.0" }'),
        ("old.tf", REQUIRED % '"~> 2.0"'),
        ("block.tf", 'provider "random" { version = "2.3.0" }\n'),
        (
            "v.tf.json",
            '{"terraform": {"required_providers": {"random": {"version": "\\u003c 3"}}}}',
        ),
    ],
)
def test_a_constraint_that_the_lock_file_misses_is_refused(pet, name, text):
    pet.write(text, name)
    _assert_refused(pet, "Inconsistent dependency lock file")


@pytest.mark.costly
@pytest.mark.opentofu
def test_constraints_mean_what_they_mean_to_terraform(pet):
    version = re.search(r'version *= "(.*)"', (pet.folder / ".terraform.lock.hcl").read_text())[1]
    major, minor, _ = map(int, version.split("."))
    near = (major, major - 1, f"{major}.{minor}", f"{major}.{minor - 1}.1", version)
    texts = [f"{operator}{each}" for operator in ("", "~> ", "<= ", ">", "!= ") for each in near]
    pet.write("")  # the constraints are checked first, and no provider needs to start
    for text in [*texts, f">= 1, < {major}.{minor}", f">= 1.0,< {major + 1}"]:
        pet.write(REQUIRED % f'{{ version = "{text}" }}')
        assert satisfies(version, text) == (pet.attempt("plan").exit_code == 0), text


@pytest.mark.costly
def test_what_turns_it_off(pet):
    overrides = 'provider_installation {\ndev_overrides { "acme/x" = "." }\n}\n'
    pet.write(overrides, "dev.tfrc")
    pet.write(overrides, "home/.terraform.d/dev.tfrc")
    home = f"import os; os.environ.update(HOME='{pet.folder}/home', TF_CLI_CONFIG_FILE='')"
    for kl in (
        relaying(pet, KL_RELAY="off"),
        relaying(pet, TF_LOG="error"),
        relaying(pet, TF_REATTACH_PROVIDERS="{}"),
        relaying(pet, "import os; os.environ['TF_CLI_CONFIG_FILE'] = 'dev.tfrc'"),
        relaying(pet, home),
    ):
        done = kl.attempt("plan")
        assert done.exit_code == 0, done
        assert "kilolock.relay" not in done.err, done
    assert "invalid KL_RELAY" in relaying(pet, KL_RELAY="no").attempt("plan").err


@pytest.mark.costly
def test_the_cache(pet):
    def plan(fault="", **variables):
        done = relaying(pet, fault, **variables).attempt("plan")
        assert (done.exit_code, was_relayed(done, "random")) == (0, True), done

    never_asks = "from pyengine.client.terraform.relay import schemas; schemas.fetch = None"
    plan(RANDOM_TOKEN="s3cret-1", RANDOM_BETA="false")
    plan(never_asks, RANDOM_TOKEN="s3cret-2", RANDOM_BETA="false")
    (file,) = _schemas(pet)
    whole = file.read_bytes()
    assert b"s3cret" not in whole
    file.write_bytes(whole.replace(b"separator", b"separatur"))
    for each in file.parent.parent.glob("hashes/*"):
        each.write_bytes(b"h1:")
    plan(RANDOM_TOKEN="s3cret-3", RANDOM_BETA="false")
    assert b"separatur" not in file.read_bytes()

    plan(RANDOM_TOKEN="s3cret-3", RANDOM_BETA="true")
    plan(RANDOM_BETA="true")
    assert len(_schemas(pet)) == 3
    plan("from pyengine.client.terraform.relay import schemas; schemas._MOST_FILES = 2")
    assert len(_schemas(pet)) == 2
    assert not file.exists()
    plan(XDG_CACHE_HOME=str(pet.folder / "main.tf"))  # nothing can be written there


@pytest.mark.costly
def test_concurrent_runs_fill_one_cache(pet):
    kl = relaying(pet)
    options = {"cwd": kl.folder, "env": kl.environment(), "stdout": subprocess.DEVNULL}
    runs = [subprocess.Popen([*kl.program, "plan", "-lock=false"], **options) for _ in range(3)]
    assert [run.wait(120) for run in runs] == [0, 0, 0]
    assert len(_schemas(pet)) == 1


@pytest.mark.costly
def test_errors_have_the_width_of_the_terminal(pet):
    def on_terminal(program):
        ours, theirs = os.openpty()
        fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("4H", 50, 40, 0, 0))
        options = {"cwd": program.folder, "env": program.environment(), "stderr": theirs}
        subprocess.run([*program.program, "plan"], check=False, timeout=120, **options)
        os.close(theirs)
        printed = b""
        with open(ours, "rb", buffering=0) as terminal, suppress(OSError):  # noqa: PTH123
            while data := terminal.read(1 << 16):
                printed += data
        return printed

    pet.write('resource "random_pet" "a" { lenght = 1 }\n')
    own, relayed = on_terminal(pet), on_terminal(relaying(pet))
    assert b"served registry" in relayed
    assert b"not expected here" not in own  # it is wrapped
    assert relayed.endswith(own)


@pytest.mark.costly
@pytest.mark.parametrize(
    "outer", [PET, "# It has no random_pet any more.\n"], ids=["used", "unused"]
)
def test_a_nested_terraform_gets_its_own_provider(terraform, outer):
    install_providers(terraform, "random", "external")
    terraform.write(PET, "inner/main.tf")
    terraform.write(f"""
        data "external" "a" {{
          program = ["sh", "-c", "{terraform.program[0]} -chdir=inner plan >&2 && echo {{}}"]
        }}
    """)
    terraform.write(PET, "outer.tf")
    terraform("init")
    terraform.write(outer, "outer.tf")
    terraform("-chdir=inner", "init")
    done = relaying(terraform).attempt("plan")
    assert done.exit_code == 0, done
    assert "a second Terraform process" in done.err, done


@pytest.mark.parametrize(
    "binary",
    [programs().get("terraform"), *OLD_BINARIES[:1]],
    ids=["new", "old"][: 1 + bool(OLD_BINARIES)],
)
def test_a_socket_that_terraform_cannot_reach(binary, backend, tmp_path):
    terraform = Terraform(tmp_path / "root", binary or pytest.skip("terraform is not installed"))
    terraform.point_at(backend.address)
    install_providers(terraform, "random")
    terraform.write(PET)
    terraform("init")
    terraform.write(
        "#!/bin/sh\n"
        '[ -z "$TF_REATTACH_PROVIDERS" ] ||\n'
        'TF_REATTACH_PROVIDERS=$(echo "$TF_REATTACH_PROVIDERS" | sed \'s|/0"|/absent"|\')\n'
        f'exec {binary[0]} "$@"\n',
        "container",
    )
    (terraform.folder / "container").chmod(0o755)
    done = relaying(terraform, KL_IAC_BIN=str(terraform.folder / "container")).attempt("plan")
    assert done.exit_code == 0, done
    assert "cannot reach the relay's socket" in done.err, done


@pytest.mark.costly
@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM"])
def test_a_signal_before_the_plan_stops_an_apply(pet, backend, name):
    fault = f"""
import os, signal
from pyengine.client.connections.http_client import HttpClient
signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
read = HttpClient.read_state
HttpClient.read_state = lambda *args: (os.kill(os.getpid(), signal.{name}), read(*args))[1]
"""
    done = relaying(pet, fault).attempt("apply", "-f", "main.tf", "-auto-approve")
    assert done.exit_code > 128, done
    assert backend.get().status_code == 404, done


@pytest.fixture
def waiting(terraform, backend, request):
    """Lend a `kl plan` whose provider waits for the API. Afterward, nothing of it may be left."""
    install_providers(terraform, "restapi")
    with running_api() as api, tempfile.TemporaryDirectory(prefix="kl-", dir="/tmp") as temporary:
        terraform.write(api.configuration("east", "west"))
        terraform("init")
        api.may_respond.clear()
        with relaying(terraform, TMPDIR=temporary).running("plan", *request.param) as run:
            wait_for(api.was_asked.is_set)
            processes = psutil.Process(run.process.pid).children(recursive=True)
            yield api, run, processes
            wait_for(lambda: not any(map(is_alive, processes)))
            assert backend.lock({"ID": "probe"}).is_success
            wait_for(lambda: not list(Path(temporary).glob("*/plugin*")))
            wait_for(lambda: not list(Path(temporary).glob("*/0")))


LANES = pytest.mark.parametrize(
    "waiting", [[], ["-f", "main.tf"]], ids=["bare", "scoped"], indirect=True
)


@pytest.mark.costly
@LANES
def test_ctrl_c(waiting, terraform):
    api, run, _ = waiting
    os.killpg(run.process.pid, signal.SIGINT)
    logs = [run.log, *terraform.folder.glob(".terraform/kl/run-*/output")]
    wait_for(lambda: run.process.poll() or any(_has(log, "Interrupt received") for log in logs))
    api.may_respond.set()
    done = run.finish()
    assert "Interrupt received" in done.out
    assert "without the provider relay" not in done.out


def _has(path, text):
    with suppress(FileNotFoundError):
        return text in path.read_text()
    return False


@pytest.mark.costly
@pytest.mark.parametrize("waiting", [[]], indirect=True)
def test_each_configuration_has_one_process(waiting):
    api, run, _ = waiting
    top = psutil.Process(run.process.pid)
    wait_for(lambda: sum(bool(each.net_connections("tcp")) for each in _plugins(top)) == 2)
    assert len(_plugins(top)) <= 3
    assert {each.cwd() for each in _plugins(top)} == {top.cwd()}
    for path in Path(top.environ()["TMPDIR"]).glob("kl-*"):
        assert path.stat().st_mode & 0o777 == 0o700
    api.may_respond.set()
    assert run.finish().exit_code == 0


def _plugins(top):
    return [each for each in top.children() if each.name().startswith("terraform-provi")]


@pytest.mark.costly
@LANES
def test_a_killed_kl(waiting):
    waiting[1].process.kill()


@pytest.mark.costly
@LANES
def test_a_crashing_provider(waiting):
    api, run, _ = waiting
    plugins = _plugins(psutil.Process(run.process.pid))
    configured = next(each for each in plugins if each.net_connections("tcp"))
    Path(f"/proc/{configured.pid}/fd/2").write_text("panic: out of luck\n\ngoroutine 1\n")
    configured.kill()
    api.may_respond.set()
    done = run.finish()
    assert done.exit_code == 0, done
    assert "kl: panic: out of luck" in done.out
    assert done.out.count("again without the provider relay") == 1
