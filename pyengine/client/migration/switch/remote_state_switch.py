"""Rewrite a repository's terraform_remote_state blocks, and list those that are not rewritten.

`kl migrate switch` edits a repository's files to use the states that were imported into Kilolock.
This is the last step in planning those edits, after `roots` has decided which states switch.

A block is *stale* if it reads the old copy of a state that has switched. Terraform reports no error
for that, so a block that is not rewritten counts as stale unless kl can tell that it is not. Each
state *records* what its blocks read at the last apply, which also reveals stale blocks in other
repositories and in remote modules.
"""

import os
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from itertools import chain
from pathlib import Path
from typing import Any, Final

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.remote_states import data_sources
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.configuration.syntax.items import UnreadableError
from pyengine.client.migration.sources.service_locations import (
    OUTPUTS_TYPE,
    locations_read,
    may_name,
    recorded_location,
)
from pyengine.client.migration.switch.backends import origins_of
from pyengine.client.migration.switch.files import Files
from pyengine.client.migration.switch.remote_state_block import RemoteStateBlock
from pyengine.client.migration.switch.roots import Roots
from pyengine.client.migration.switch.sources import SourceState
from pyengine.client.migration.switch.unswitched import (
    CannotSwitchError,
    Cause,
    UnswitchedBlock,
)
from pyengine.client.terraform.backend import STATE_FILE
from pyengine.hcl.module_directory import configuration_files
from pyengine.text.textfile import decode_leniently

# In the report, this stands between a file's path and a block's name.
_BLOCK_LABEL: Final = ": data.terraform_remote_state."
_UNSURE: Final = "; kl cannot tell whether it reads a switched state"


class RemoteStateSwitch:
    """The terraform_remote_state blocks in the files, and those that only states record."""

    def __init__(self, roots: Roots, files: Files) -> None:
        """Add the edits to the files."""
        self._layout = roots.layout
        self._imports = roots.imports
        self._files = files
        # By origin, the directory of each state's root module.
        self._owners = roots.owners
        # One entry for each state that uses Kilolock after the switch, with its variables.
        self._tables = roots.tables
        # A switched state's origin is hidden by the token or by -prefix, so it may be any location.
        self._has_hidden_state = roots.has_hidden_state
        # The number of blocks that were rewritten.
        self.rewritten = 0
        self.unswitched: list[UnswitchedBlock] = []

        # These sets hold the origins of states.
        earlier = roots.switched_earlier.keys() & self._imports.states_by_origin.keys()
        now = origins_of(roots.switching)
        self._staying = origins_of(roots.old) - now
        # A root module in another repository has switched if its state was written in Kilolock.
        self._switched = earlier | now | (self._imports.written_in_kilolock - self._staying)

        self._rewrite_blocks()
        self._list_outputs_blocks()
        self._list_recorded_blocks()

    def _rewrite_blocks(self) -> None:
        for block in self._find_blocks():
            # A backend that kl can rewrite fills `constants`. Any other old one sets `problem`.
            already_reads_kilolock = not block.constants and not block.problem
            if already_reads_kilolock:
                continue
            if not self._layout.is_inside(block.file.path):
                reason = "it is outside the directory being switched"
                self._list_block(block, CannotSwitchError(reason, Cause.ELSEWHERE))
                continue
            try:
                block.rewrite(self._switched, self._staying)
                self.rewritten += 1
            except CannotSwitchError as exc:
                self._list_block(block, exc)

    def _list_block(self, block: RemoteStateBlock, error: CannotSwitchError) -> None:
        """List a block that was not rewritten, and say whether it is or may be stale."""
        is_stale = bool(block.origins & self._switched)
        if not is_stale and self._may_be_stale(block):
            is_stale = True
            error = CannotSwitchError(f"{error}{_UNSURE}", error.cause)
        self._add_unswitched(block.file.path, error, _BLOCK_LABEL + block.name, is_stale=is_stale)

    def _may_be_stale(self, block: RemoteStateBlock) -> bool:
        """Return whether kl cannot rule out that a block reads a switched state."""
        origins = block.possible_origins
        if origins & self._switched or self._may_read_service(block.service_locations):
            return True

        has_unknown_path = any(source.backend == "local" for source in block.unresolved)
        if block.has_computed_backend or has_unknown_path:  # it may read any state
            return self._has_hidden_state or bool(self._switched)

        if origins and origins <= self._imports.states_by_origin.keys():
            return False  # all its states are imports, and none of them has switched
        return self._has_hidden_state or self._may_read_file([*block.resolved, *block.unresolved])

    def _may_read_service(self, locations: Iterable[str]) -> bool:
        """Return whether one of these locations may be that of a switched state."""
        return any(
            may_name(location, origin) for location in locations for origin in self._switched
        )

    def _list_outputs_blocks(self) -> None:
        """List the tfe_outputs data sources, which read HCP Terraform and are never rewritten."""
        locations: dict[tuple[Path, str], set[str]] = defaultdict(set)
        for checkout in self._root_checkouts():
            for node in data_sources(checkout, OUTPUTS_TYPE):
                module = checkout.module(node.module)
                files = module.files_of(node.key)  # none for one inside a check block
                path = module.path / files[0].name if files else module.path
                for variant in self._variants(checkout):
                    locations[path, node.key] |= locations_read(variant, node)
                # The applies may have had other variables.
                locations[path, node.key] |= {
                    recorded_location(row)
                    for row in self._imports.reads
                    if (self._owner_of(row), node_of(row["address"])) == (checkout.directory, node)
                }

        may_be_any = self._has_hidden_state or self._may_read_file([])
        for (path, key), read in sorted(locations.items()):
            is_stale = may_be_any or self._may_read_service(read)
            error = CannotSwitchError(
                "it reads HCP Terraform; replace it with terraform_remote_state"
            )
            self._add_unswitched(path, error, f": {key}", is_stale=is_stale)

    def _may_read_file(self, sources: Collection[SourceState]) -> bool:
        """Return whether a switched state came from a file that may be a copy of a source.

        The file of `terraform state pull` does not tell its backend. `sources` has the old
        backend's arguments for each state that a block reads, and is empty for a backend that kl
        does not rewrite.
        """
        if sources and all(map(self._imports.knows_bucket_of, sources)):
            return False
        files = (Path(origin) for origin in self._switched if origin.startswith("/"))
        return any(not self._is_local_state(path) for path in files)

    def _is_local_state(self, path: Path) -> bool:
        """Return whether an imported file is a root module's own terraform.tfstate, not a copy."""
        owner = self._owners.get(str(path))
        return path.name == STATE_FILE and owner is not None and path.is_relative_to(owner)

    def _find_blocks(self) -> list[RemoteStateBlock]:
        """Return each block once, with its uses, and list those that cannot be evaluated."""
        records: dict[tuple[Path | None, Node], list[Mapping[str, Any]]] = defaultdict(list)
        for row in self._imports.reads:
            records[self._owner_of(row), node_of(row["address"])].append(row)

        called = self._layout.called
        blocks: dict[tuple[Path, str], RemoteStateBlock] = {}
        for checkout in self._root_checkouts():
            nodes = [
                node for node in checkout.nodes("data") if node.type == "terraform_remote_state"
            ]
            variants = self._variants(checkout) if nodes else []
            for node in nodes:
                module = checkout.module(node.module)
                first, *overrides = module.files_of(node.key)
                file = self._files.configuration(module.path / first.name)
                new = RemoteStateBlock(file, node.name, self._imports)
                block = blocks.setdefault((file.path, node.name), new)
                block.is_overridden |= bool(overrides)
                block.add_use(variants, node, records[checkout.directory, node])

        self._list_unevaluated(sorted(called | self._layout.checkouts.keys()), blocks)
        return list(blocks.values())

    def _root_checkouts(self) -> list[Checkout]:
        """Return the root modules. A child module is evaluated through its callers."""
        only_called = self._layout.called - set(self._owners.values())
        return [
            checkout
            for checkout in self._layout.checkouts.values()
            if checkout.directory not in only_called or checkout.backend()
        ]

    def _variants(self, checkout: Checkout) -> list[Checkout]:
        """Return a root module once for each of its states, with that state's variables."""
        tables = [table for table in self._tables if table.directory == checkout.directory]
        if not tables:
            tables = self._layout.tables(checkout.directory)
        return [self._layout.checkout_of(table) for table in tables]

    def _list_unevaluated(
        self, directories: Iterable[Path], found: Collection[tuple[Path, str]]
    ) -> None:
        """List the blocks that `found` lacks, and the unreadable paths that may contain more."""
        is_stale = self._has_hidden_state or bool(self._switched)
        for path in sorted(self._layout.unreadable_directories):
            error = CannotSwitchError(
                "it cannot be listed, and may contain terraform_remote_state blocks"
            )
            self._add_unswitched(path, error, is_stale=is_stale)

        for path in chain.from_iterable(map(configuration_files, directories)):
            if "terraform_remote_state" not in decode_leniently(path.read_bytes()):
                continue
            try:
                file = self._files.configuration(path)
            except UnreadableError:
                error = CannotSwitchError("it uses terraform_remote_state, but cannot be parsed")
                self._add_unswitched(path, error, is_stale=is_stale)
                continue
            for name in file.old_remote_state_names:
                if (file.path, name) not in found:
                    error = CannotSwitchError(
                        "it is in a check block, or in a file that only Terraform or only OpenTofu"
                        " reads"
                    )
                    self._add_unswitched(path, error, _BLOCK_LABEL + name, is_stale=is_stale)

    def _list_recorded_blocks(self) -> None:
        """List the stale blocks that states record, but that no file of this repository has."""
        for row in self._imports.reads:
            owner = self._owner_of(row)
            module = node_of(row["address"]).module
            if owner and not _is_missing(self._layout.checkouts[owner], module):
                continue  # the module's files are here, and are newer than the record

            source = SourceState.recorded(row, owner or Path(os.devnull))
            origin = self._imports.locate(source) if source and not source.unknown else ""
            where = "a remote module" if owner else "another repository, or an unmatched directory"
            if origin in self._switched:
                reason = f"its last apply read {origin}; it is in {where}"
            elif (
                origin in self._imports.states_by_origin
                or row["state"] not in self._imports.statuses
            ):
                continue  # its upstream has not switched, or -prefix excludes the reader
            elif self._may_have_read(source) or self._may_read_service([recorded_location(row)]):
                reason = f"its last apply read the backend {row['backend']}; it is in {where}"
                reason += _UNSURE
            else:
                continue

            label = f"state {row['state']}: {row['address']}"
            self.unswitched.append(
                UnswitchedBlock(label, reason, is_stale=True, cause=Cause.ELSEWHERE, is_reader=True)
            )

    def _may_have_read(self, source: SourceState | None) -> bool:
        """Return whether a record that names no import may still stand for a switched state."""
        if source is None or not source.unknown:
            return self._may_read_file([source] if source else [])
        if source.backend == "local":
            return any(origin.startswith("/") for origin in self._switched)
        origins = {match.origin for match in self._imports.matching(source)}
        return bool(origins & self._switched) or self._may_read_file([source])

    def _owner_of(self, row: Mapping[str, Any]) -> Path | None:
        """Return the root module whose state has a record, if it is in this repository."""
        return self._owners.get(self._imports.origin_of(row["state"]))

    def _add_unswitched(
        self, path: Path, error: CannotSwitchError, suffix: str = "", *, is_stale: bool = False
    ) -> None:
        """Add to the report. Outside the directory being switched, only stale blocks matter."""
        if is_stale or self._layout.is_inside(path):
            label = os.path.relpath(path) + suffix
            self.unswitched.append(
                UnswitchedBlock(label, str(error), is_stale, error.cause, is_reader=True)
            )


def _is_missing(checkout: Checkout, module: str) -> bool:
    """Return whether a module is, or is below, one whose files the repository does not have."""
    missing = (name for name in checkout.modules[1:] if not checkout.module(name).sources)
    return any(f"{module}.".startswith(f"{name}.") for name in missing)
