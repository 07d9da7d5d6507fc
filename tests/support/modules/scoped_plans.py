"""`kl plan` and `kl apply` in a folder of Terraform, and what their plans must have in common."""

import json
import re
import shlex
import sys
from dataclasses import dataclass, replace
from itertools import product

import pytest

from tests.support.clouds.cloud import find_mirror
from tests.support.modules.terraform import Done, Terraform
from tests.support.processes import shortcuts
from tests.support.processes.forking import KL
from tests.support.servers.service import Backend
from tests.support.states.documents import Json

# Reasons for deleting an object whose block is gone, not only one of its instances.
_REMOVED = (
    "delete_because_no_resource_config",
    "delete_because_no_module",
    "delete_because_no_move_target",
)
_FILE = re.compile(r"^-- (\S+) --\n", re.MULTILINE)
_EDIT = re.compile(r"\{\{(.*?)=>(.*?)\}\}(?!\})", re.DOTALL)
_KEY = re.compile(r'\[(?:\d+|"(?:[^"\\]|\\.)*")\]')

# Three resources that all change. Only b depends on another one.
CHAIN = """
resource "terraform_data" "a" { input = {{1=>2}} }
resource "terraform_data" "b" { input = [terraform_data.a.output, {{1=>2}}] }
resource "terraform_data" "other" { input = {{1=>2}} }
"""
# With this `fault` for `run`, kl knows no release's plan files, and so uses show -json.
UNTESTED_RELEASE = "from pyengine.client.terraform import releases; releases._PLAN_FILES.clear()"


def block_of(address: str) -> str:
    """Return an address without keys of instances and modules, and without a deposed key."""
    return _KEY.sub("", address).partition(" ")[0]


@dataclass(frozen=True)
class Plan:
    """What a saved plan does: changes by address, and those of outputs by name."""

    changes: dict[str, Json]
    outputs: dict[str, Json]

    def blocks(self) -> set[str]:
        """Return the blocks that have objects in it."""
        return {block_of(address) for address in self.changes}

    def below(self, targets: set[str]) -> set[str]:
        """Return the blocks that some addresses mean. An address can be that of a module."""
        return {
            block
            for block in self.blocks()
            if any(f"{block}.".startswith(f"{target}.") for target in targets)
        }

    def pending(self) -> set[str]:
        """Return the blocks that it changes. Reading a data source changes nothing."""
        return {
            block_of(address)
            for address, change in self.changes.items()
            if change["actions"] not in (["no-op"], ["read"]) or change["previous_address"]
        }

    def removed(self) -> set[str]:
        """Return the blocks that the state has, and the configuration has not."""
        return {
            block_of(address)
            for address, change in self.changes.items()
            if change["actions"] == ["forget"] or change["action_reason"] in _REMOVED
        }


def edited(terraform: Terraform, text: str) -> Plan:
    """Apply a configuration, edit it, and plan all of it. `constructs` describes the text."""
    applied(terraform, text)
    return full_plan(terraform)


def applied(terraform, text):
    """Apply a configuration, and edit it."""
    write_version(terraform, text, 1)
    terraform.apply()
    write_version(terraform, text, 2)


def mirror_of(terraform):
    """Return the directory for the providers that a test installs."""
    return terraform.folder.parent / f"{terraform.folder.name}-providers"


def install_providers(terraform, *names):
    """Let `init` of either binary find real providers. The default namespace is hashicorp."""
    addresses = [name if "/" in name else f"hashicorp/{name}" for name in names]
    mirror = find_mirror(*addresses)
    if mirror is None:
        pytest.skip(f"KL_TEST_PROVIDER_MIRROR does not have all of {names}")
    both = mirror_of(terraform)
    for host, address in product(("registry.terraform.io", "registry.opentofu.org"), addresses):
        source = mirror / "registry.terraform.io"
        for binary in (source / address).glob("*/*/terraform-provider-*"):
            _add_to_mirror(binary, both / host / binary.relative_to(source))
    terraform.find_providers_in(both)
    shortcuts.skip_provider_tls(terraform.variables)


def _add_to_mirror(binary, path):
    """Terraform hashes a provider's package in each command, so prefer a script to the binary."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)  # or the script would be written through a link
    if shortcuts.are_allowed:
        path.write_text(f'#!/bin/sh\nexec {shlex.quote(str(binary))} "$@"\n')
        path.chmod(0o755)
    else:
        path.symlink_to(binary)


def skip_checksums(terraform):
    """Remove the lock file's hashes. Terraform would hash over 1 GB of AWS provider in each run."""
    lock_file = terraform.folder / ".terraform.lock.hcl"
    lock_file.write_text(re.sub(r"hashes = \[[^]]*\]", "", lock_file.read_text()))


def effects(plan):
    """Return all changes of a plan with their values, marks and reasons."""
    entries = plan.changes | {f"output.{name}": change for name, change in plan.outputs.items()}
    return {
        name: change
        for name, change in entries.items()
        if change.get("action_reason") != "read_because_check_nested"
        and (
            change["actions"] != ["no-op"]
            or change.get("previous_address")
            or "importing" in change
        )
    }


def with_receipts(terraform, text):
    """Apply a configuration beside an idle block, store its receipts, and edit it."""
    text = f'R "idle" {{}}\n{text}'
    write_version(terraform, text, 1)
    terraform.apply()
    assert (
        "planning all blocks, because no results of earlier plans"
        in run(terraform, "plan -changed").err
    )
    write_version(terraform, text, 2)


def run(terraform, line, code=0, fault=None):
    """Run `kl` with the words of a line, and check its exit code.

    `fault` is Python code that runs first, to break `kl`.
    """
    program = kl(terraform)
    if fault:
        script = f"{fault}\nfrom cli.main import main\nmain()"
        program = replace(program, program=(sys.executable, "-c", script))
    done = program.attempt(*shlex.split(re.sub(r"\bT\.", "terraform_data.", line)))
    assert done.exit_code == code, f"kl {line}\n{done.err}{done.out}"
    assert "Traceback" not in done.err, done.err
    return done


def commit(terraform):
    """Commit the configuration files, and return the commit."""
    git = Terraform(
        terraform.folder, ("git", "-c", "user.name=t", "-c", "user.email=t@example.com")
    )
    git("init", "-q")
    git("add", "*.tf")
    git("commit", "-qm", "Edit")
    return git("rev-parse", "HEAD").strip()


def files_of(text: str, side: int) -> dict[str, str]:
    """Return the files by name, as they are before (1) or after (2) the edits.

    `R "a"` is short for `resource "terraform_data" "a"`, and `T.a` for `terraform_data.a`.
    """
    text = re.sub(
        r'\bR "', 'resource "terraform_data" "', re.sub(r"\bT\.", "terraform_data.", text)
    )
    name, *parts = _FILE.split(f"-- main.tf --\n{text}")[1:]
    files = zip([name, *parts[1::2]], parts[::2], strict=True)
    return {name: _EDIT.sub(lambda edit: edit[side], content) for name, content in files}


def write_version(terraform: Terraform, text: str, side: int) -> None:
    """Write the files as they are before (1) or after (2) the edits, and install the modules."""
    for name, version in files_of(text, side).items():
        if version.strip():
            terraform.write(version, name)
        else:
            (terraform.folder / name).unlink(missing_ok=True)
    needs_provider = re.search(r'"(archive_file|external|local_file|tls_\w+|time_\w+)"', text)
    if needs_provider and side == 1:
        install_providers(terraform, "archive", "external", "local", "tls", "time")
    if 'module "' in text or (needs_provider and side == 1):
        terraform("init")


def full_plan(terraform: Terraform, *words: str) -> Plan:
    """Plan all of a configuration."""
    terraform("plan", "-refresh=false", "-out=full.plan", *words)
    return saved_plan(terraform, "full.plan")


def saved_plan(terraform: Terraform, name: str) -> Plan:
    """Read a plan with `terraform show`."""
    shown = json.loads(terraform("show", "-json", name))
    changes = {
        " ".join(filter(None, (each["address"], each.get("deposed")))): {
            "previous_address": each.get("previous_address"),
            "action_reason": each.get("action_reason"),
            **each["change"],
        }
        for each in shown.get("resource_changes", [])
    }
    return Plan(changes, shown.get("output_changes", {}))


def kl(terraform: Terraform) -> Terraform:
    """Return `kl` for the same folder, with the same program and variables."""
    program = terraform.program[0]
    return Terraform(terraform.folder, (KL,), terraform.variables | {"KL_IAC_BIN": program})


def apply_scope(terraform: Terraform, *words: str) -> Done:
    """Apply a part with `kl`, which must succeed."""
    done = kl(terraform).attempt("apply", "-refresh=false", "-auto-approve", *words)
    assert done.exit_code == 0, done
    return done


def inputs(backend: Backend) -> dict[str, object]:
    """Return the input of each object in the state, by the name of its resource."""
    return {
        resource["name"]: (instance["attributes"]["input"] or {}).get("value")
        for resource in backend.get().json()["resources"]
        for instance in resource["instances"]
    }


def named(text: str, addresses: set[str]) -> set[str]:
    """Return the addresses that a message names."""
    text = _KEY.sub("", text)
    return {
        each for each in addresses if re.search(rf"(?<![\w.-]){re.escape(each)}(?![\w-])", text)
    }


def needed(text, addresses):
    """Return the addresses that a message names, except in its list of dependents."""
    lines = [line for line in text.splitlines() if not line.startswith("kl:   ")]
    return named("\n".join(lines), addresses)


def is_native(notices, allowed=()):
    """Tell whether a plan ended in the native lane. A fallback must have an allowed reason.

    The fallback is Terraform's own plan, so comparing it with the full plan proves nothing.
    """
    reason = re.search(r"kl: (?:planning all blocks|planning with -target), because (.*)", notices)
    if not reason:
        assert re.search(r"blocks \((scoped plan|native-slice)\)", notices), notices
        return True
    assert any(re.search(pattern, reason[1]) for pattern in allowed), f"it fell back: {reason[1]}"
    return False


def plan_scope(terraform: Terraform, full: Plan, *targets: str) -> tuple[set[str], Plan]:
    """Plan a scope with `kl`, and with the neighbours that have a change waiting.

    Return the blocks that are then in the scope, and the plan. It must be a native one.
    """
    chosen = set(targets)
    while True:
        scope = full.below(chosen)
        words = [f"-target={target}" for target in sorted(chosen)]
        done = kl(terraform).attempt(
            "plan", "-refresh=false", "-out=kl.plan", "-allow-incomplete", *words
        )
        waiting = needed(done.err, full.pending() - scope)
        if done.exit_code == 0:
            assert is_native(done.err)
            plan = saved_plan(terraform, "kl.plan")
            assert plan.pending() <= scope, f"{words}: changes outside the scope: {done}"
            if not waiting:
                return scope, plan
        assert waiting, f"{words}: {done}"
        chosen |= waiting


def differences(full: Plan, scope: set[str], scoped: Plan) -> dict[str, Json]:
    """Return the objects and outputs that two plans treat differently: both changes of each."""
    inside = {address for address in full.changes if block_of(address) in scope}
    pairs = {
        address: (full.changes.get(address), scoped.changes.get(address))
        for address in sorted(inside | scoped.changes.keys())
    }
    pairs |= {f"output.{k}": (full.outputs.get(k), v) for k, v in scoped.outputs.items()}
    return {name: _difference(*pair) for name, pair in pairs.items() if pair[0] != pair[1]}


def _difference(one: Json | None, other: Json | None) -> Json:
    one, other = one or {}, other or {}
    keys = [key for key in one | other if one.get(key) != other.get(key)]
    return {key: (one.get(key), other.get(key)) for key in keys}


def plan_with_kl(terraform: Terraform, *words: str) -> tuple[Done, Plan]:
    """Plan a part with `kl`, which must succeed."""
    done = kl(terraform).attempt("plan", "-refresh=false", "-out=kl.plan", *words)
    assert done.exit_code == 0, done
    return done, saved_plan(terraform, "kl.plan")
