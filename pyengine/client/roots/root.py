"""One root module of a repository, as its files describe it before any `init`.

discovering/discovery.py creates a `DiscoveredRoot` from a backend block, and from a `[[root]]`
table if .kl.toml declares one. Roots are compared by identity, and are the keys of most mappings of
a run.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.syntax.addresses import Node, enclosing
from pyengine.client.configuration.values.evaluation import UNKNOWN
from pyengine.client.configuration.values.remote_state_urls import StateRead, find_reads
from pyengine.client.terraform.backend import ADDRESSES
from pyengine.client.terraform.backend_sources import show_beside
from pyengine.settings.backend_block import initialized_backend
from pyengine.settings.state_url import StateUrl
from pyengine.text.wording import listed

# Yields each read of a root with each root that writes that state.
Sources = Callable[["DiscoveredRoot"], Iterable[tuple[StateRead, "DiscoveredRoot"]]]


@dataclass(frozen=True, eq=False)
class DiscoveredRoot:
    """A directory with one state. Several `[[root]]` tables make several roots of one directory."""

    # The path below the top directory, followed by any `table_name`: "app" or "app:prod".
    name: str
    directory: Path
    # Terraform's data directory (TF_DATA_DIR), relative to `directory`.
    data: str = ".terraform"
    # The state addresses of the other roots that use the same data directory. Usually empty.
    sharing: Sequence[str | None] = field(default=(), repr=False)
    # The flags that pass the variables which .kl.toml declares for the root.
    flags: Sequence[str] = ()
    # The backend arguments that Terraform must use, including `overrides`.
    backend: Mapping[str, Any] = field(default_factory=dict, repr=False)
    # The state and lock addresses that kl supplies, instead of the backend block.
    overrides: Mapping[str, str] = field(default_factory=dict, repr=False)
    # The paths of the roots that must run first, from `after` in its table.
    after: Sequence[Path] = ()
    # Its parsed files and its state. Either is None only if there is an `error`.
    checkout: Checkout | None = None
    address: StateUrl | None = None
    # Why the root cannot be planned.
    error: str | None = None
    # The `name` in its `[[root]]` table.
    table_name: str = ""
    # If it has a table and an old backend, its Terraform workspace.
    workspace: str | None = None

    @property
    def url(self) -> str:
        """Return the root's backend address."""
        return str(self.backend["address"])

    @property
    def environment(self) -> dict[str, str]:
        """Return the variables that point Terraform at the root's state.

        A shared data directory records no address, and each process gets its own. So no command
        can reach the state of whichever root happened to run there last.
        """
        addresses = self.overrides if self.sharing else {}
        return {"TF_DATA_DIR": self.data} | {
            ADDRESSES[name]: url for name, url in addresses.items()
        }

    @property
    def backend_flags(self) -> list[str]:
        """Return the flags with which `init` records the addresses that the environment lacks."""
        addresses = {} if self.sharing else self.overrides
        return [f"-backend-config={name}={url}" for name, url in addresses.items()]

    @cached_property
    def reads(self) -> list[StateRead]:
        """Return the root's `terraform_remote_state` data sources."""
        return find_reads(self.checkout, self.checkout.variables) if self.checkout else []

    @cached_property
    def has_unknown_reads(self) -> bool:
        """Return whether the root may read a state whose address kl cannot evaluate."""
        is_unreadable = bool(self.checkout and (self.checkout.problem or self.checkout.unreadable))
        return is_unreadable or any(read.url is UNKNOWN for read in self.reads)

    def hides_address_of(self, block: Node) -> bool:
        """Return whether `block` may be a remote state block whose address kl cannot see.

        That is so if a file or a module is unreadable, if the block is in a module that `init` must
        download, or if kl cannot evaluate its address.
        """
        assert self.checkout is not None
        if self.checkout.problem or self.checkout.unreadable:
            return True
        if not self.checkout.remote.isdisjoint(enclosing(block.module)):
            return True
        return any(read.node == block and read.url is UNKNOWN for read in self.reads)

    def reached_by(self, sources: Sources) -> set["DiscoveredRoot"]:
        """Return the roots whose outputs reach this one, also through the outputs of others."""
        found = set()
        seen = set()
        todo = list(sources(self))
        while todo:
            read, writer = todo.pop()
            found.add(writer)
            for next_read, next_writer in sources(writer):
                step = (writer, next_read.node, next_writer)
                if step not in seen and writer.passes_on(next_read.node, read.outputs):
                    seen.add(step)
                    todo.append((next_read, next_writer))
        return found

    def passes_on(self, block: Node, outputs: set[str] | None) -> bool:
        """Return whether one of these outputs may depend on a block. None means all outputs."""
        checkout = self.checkout
        if checkout is None or block not in checkout:
            return True
        start = checkout.root("output") if outputs is None else map(Node.root_output, outputs)
        dependencies = checkout.closure(start)
        calls = {node.called_module for node in dependencies if node.kind == "module"}
        # kl cannot see the dependencies inside a module that is not downloaded.
        return block in dependencies or not calls.isdisjoint(checkout.remote)

    def recorded_backend(self) -> dict[str, Any] | None:
        """Return the backend arguments that `init` recorded, if they are for the root's state."""
        record = initialized_backend(self.directory, {"TF_DATA_DIR": self.data})
        if record is None:
            return None
        if self.sharing:  # a recorded address would override the one in `environment`
            return None if any(map(record.get, ADDRESSES)) else record

        for name in ADDRESSES:
            recorded = record.get(name)
            if name in self.backend and recorded != self.backend[name]:
                return None
            if recorded and StateUrl.of_lock(recorded) != StateUrl.parse(self.url):
                return None
        return record

    def describe_difference(self) -> str | None:
        """Say which state the root uses, if the last `init` recorded another Kilolock state."""
        record = initialized_backend(self.directory, {"TF_DATA_DIR": self.data}) or {}
        recorded = StateUrl.parse(record.get("address"))
        if recorded is None or self.address is None or recorded == self.address:
            return None
        source = "its [[root]] table" if "address" in self.overrides else "the backend block"
        return (
            f"using the state {show_beside(self.address, recorded)} from {source}; the last init"
            f" was for {show_beside(recorded, self.address)}"
        )

    def paths(self) -> list[Path]:
        """Return the paths by which `after` can name the root: its name, directory, or a parent."""
        name = self.table_name
        own = [Path(f"{self.directory}:{name}"), self.directory / f".:{name}"] if name else []
        return [*own, self.directory, *self.directory.parents]


def name_roots(roots: Iterable[DiscoveredRoot]) -> str:
    """Return the first names in alphabetical order, for a sentence, or "" for no roots."""
    return listed(sorted({root.name for root in roots}))
