"""Plan a part of a root module on a copy of its state, such as that of a mirror.

Terraform never sees the backend. For a mirror, `init` runs with -backend=false. The plan runs in a
scratch copy without the backend block, on a local file with the objects that it needs.
"""

import signal
import subprocess
import tempfile
import zipfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

import msgspec
from msgspec import Raw, Struct

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.cutting.scratch import Scratch
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.statements import Statements
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.planning.preparing.root_module import variables_to_repeat
from pyengine.client.planning.rounds.one_round import PlanFailedError
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.backend import STATE_FILE
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.client.terraform.plan import Plan
from pyengine.client.terraform.plan_file import read_plan
from pyengine.client.terraform.shown_plan import shown_json
from pyengine.client.terraform.state_blocks import node_and_key, object_key
from pyengine.provider.lockfile import LOCK_FILE

# Attributes by the address of their object.
Overrides = Mapping[str, Mapping[str, Raw]]
_BACKENDS = {Node("", "terraform.backend"), Node("", "terraform.cloud")}


class _Resource(Struct):
    """The address of a resource in a state document."""

    mode: str
    type: str
    name: str
    module: str = ""

    @property
    def node(self) -> Node:
        parts = (self.module, "data" if self.mode == "data" else "", self.type, self.name)
        return node_of(".".join(filter(None, parts)))


@dataclass(frozen=True)
class MirroredModule:
    """A directory with installed providers and modules, and one of its Terraform workspaces."""

    binary: TerraformBinary
    # The directory with the lock file of the installed providers.
    locked_in: Path
    workspace: str
    # Returns the document of the state.
    pull: Callable[[], bytes]

    @property
    def directory(self) -> Path:
        """Return the root module's directory."""
        return self.binary.directory

    @cached_property
    def configuration(self) -> Configuration:
        """Return the configuration as the binary reads it."""
        return Configuration(self.directory, self.binary.data, tofu=self.binary.is_tofu)

    @cached_property
    def statements(self) -> Statements:
        """Return the configuration's `moved`, `import` and `removed` blocks."""
        return Statements(self.configuration)

    @contextmanager
    def scratch(
        self,
        cut: Cut,
        pinned: AbstractSet[Node],
        values: Overrides | None = None,
        added: Sequence[object] = (),
    ) -> Iterator[Scratch]:
        """Write a cut with its state. The files have secrets, and are deleted also on SIGTERM.

        `values` has attributes that replace the stored ones. `added` has further resources for the
        state.
        """
        cut = replace(cut, keep=cut.keep - _BACKENDS)
        before = signal.signal(signal.SIGTERM, signal.default_int_handler)
        try:
            with tempfile.TemporaryDirectory(prefix="kl-") as temporary:
                scratch = Scratch(self.configuration, cut, pinned, Path(temporary).resolve())
                root = scratch.shadow.root
                for link in root.glob(f"{STATE_FILE}*"):  # to old local states of the checkout
                    link.unlink()
                (root / LOCK_FILE).unlink(missing_ok=True)
                (root / LOCK_FILE).symlink_to(self.locked_in / LOCK_FILE)
                if self.workspace != "default":
                    root = root / f"{STATE_FILE}.d" / self.workspace
                    root.mkdir(parents=True)
                if pinned or values or added:
                    nodes = cut.keep | cut.reads | cut.writes
                    (root / STATE_FILE).write_bytes(self._state_with(nodes, values or {}, added))
                yield scratch
        finally:
            signal.signal(signal.SIGTERM, before)

    def plan(self, scratch: Scratch, flags: Sequence[str]) -> bytes:
        """Plan a scratch directory, and return the plan in JSON. Raises PlanFailedError."""
        _, show = self._plan(scratch, flags)
        return show()

    def plan_changes(self, scratch: Scratch, flags: Sequence[str]) -> Plan:
        """Like `plan`, but read the plan file, which saves another start of the providers."""
        return read_plan(*self._plan(scratch, flags), tofu=self.binary.is_tofu)

    def plan_states(self, scratch: Scratch, flags: Sequence[str]) -> tuple[Plan, bytes, bytes]:
        """Like `plan_changes`, but also return the state documents before and after the refresh."""
        path, show = self._plan(scratch, flags)
        with zipfile.ZipFile(path) as parts:
            stored, fresh = parts.read("tfstate-prev"), parts.read("tfstate")
        return read_plan(path, show, tofu=self.binary.is_tofu), stored, fresh

    def _plan(self, scratch: Scratch, flags: Sequence[str]) -> tuple[Path, Callable[[], bytes]]:
        """Return the plan file, and a function that returns it in JSON."""
        binary, root = self.binary, scratch.shadow.root
        variables: dict[str, str | None] = dict.fromkeys(terraform_flags.VARIABLES)
        variables |= {"TF_DATA_DIR": str(scratch.data), "TF_WORKSPACE": self.workspace}
        plan = scratch.data.with_name("plan")
        with tempfile.TemporaryFile() as log:
            args = ["plan", f"-out={plan}", "-input=false", *flags]
            code = binary.run(args, root, variables, stdout=log, stderr=subprocess.STDOUT)
            if binary.interrupts:
                raise KeyboardInterrupt
            if code:
                log.seek(0)
                raise PlanFailedError(scratch.with_real_paths(log.read()))

        def show() -> bytes:
            again = variables_to_repeat(binary, lambda: self.configuration, flags)
            return shown_json(binary.output(["show", "-json", *again, str(plan)], root, variables))

        return plan, show

    def _state_with(
        self, nodes: AbstractSet[Node], values: Overrides, added: Sequence[object]
    ) -> bytes:
        """Return the state with only some resources. A plan would destroy the others."""
        document = msgspec.json.decode(self.pull(), type=dict[str, Raw])
        by_key = {node_and_key(address, ""): own for address, own in values.items()}
        resources = list(added)
        for text in msgspec.json.decode(document["resources"], type=list[Raw]):
            resource = msgspec.json.decode(text, type=_Resource)
            if resource.node in nodes:
                resources.append(_with_values(text, resource, by_key))
        return msgspec.json.encode(
            {**document, "resources": resources, "outputs": {}, "check_results": None}
        )


def _with_values(
    text: Raw, resource: _Resource, values: Mapping[tuple[Node, str], Mapping[str, Raw]]
) -> object:
    """Return a resource with other attributes in some of its instances."""
    fields = msgspec.json.decode(text, type=dict[str, Raw])
    instances = msgspec.json.decode(fields["instances"], type=list[dict[str, Raw]])
    for instance in instances:
        index_key = msgspec.json.decode(instance.get("index_key", b"null"))
        own = values.get((resource.node, object_key(resource.module, index_key, "")))
        if own and "attributes" in instance and "deposed" not in instance:
            attributes = msgspec.json.decode(instance["attributes"], type=dict[str, Raw])
            instance["attributes"] = Raw(msgspec.json.encode({**attributes, **own}))
    return {**fields, "instances": instances}
