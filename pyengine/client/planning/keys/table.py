"""Let Terraform evaluate expressions for each entry of a `for_each`, in a plan without providers.

Each expression is a *column* of the table. It becomes a `terraform_data` resource in a copy of the
configuration that has only variables and local values. Unlike an output, a resource can stand in
any module, and its plan has the sensitive marks. The values stay in this process.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from pyengine.client.configuration.cutting.cut import Scope, cut
from pyengine.client.configuration.graph.loops import Loops, block_of
from pyengine.client.configuration.graph.rows import Rows
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.planning.keys.cells import Cell, has_unknown, read_cells
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.round_options import RoundOptions
from pyengine.client.planning.rounds import scratch_checks
from pyengine.client.planning.rounds.one_round import PlanFailedError, scratch_workplace
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.key_spellings import has_recent_character
from pyengine.client.terraform.plan_file import UNREADABLE

# Terraform escapes these in an address, and kl does not predict how.
_NEEDS_ESCAPE: Final = re.compile(r'["\\]|[$%]\{')
# If a key fails, as in the unused branch of a conditional, its reference reads no instance.
_KEY: Final = "try(tostring(%s\n), null)"
# A row can fail, too, which differs from every value.
_ROW: Final = "try([%s\n], [])"
# The loop of a column with one cell.
_ONCE: Final = "{ only = null }"
_RESOURCE: Final = """
resource "terraform_data" "%s" {
  triggers_replace = { for kl_key, kl_value in (%s
  ) : kl_key => [for each in [{ key = kl_key, value = kl_value }] : %s][0] }
}
"""


class _Column(NamedTuple):
    module: str
    for_each: str
    expression: str


# The table is trusted only if these known entries come back unchanged.
_CONTROL: Final = _Column(
    "",
    """{
      set     = toset(["a"])
      tuple   = [1.5, true, tostring(null)]
      nested  = { list = ["a", sensitive("b")], open = "c" }
      key     = try(tostring(sensitive(1)), null)
      unknown = try(tostring(timestamp()), null)
    }""",
    "each.value",
)
_CONTROL_CELLS: Final = {
    "set": Cell(["a"], ["set", "string"], []),
    "tuple": Cell([1.5, True, None], ["tuple", ["number", "bool", "string"]], []),
    "nested": Cell(
        {"list": ["a", "b"], "open": "c"},
        ["object", {"list": ["tuple", ["string", "string"]], "open": "string"}],
        [["list", "1"]],
    ),
    "key": Cell("1", "string", [[]]),
}


class Table:
    """The evaluated columns of one root module."""

    def __init__(self, root: RootModule, flags: Sequence[str]) -> None:
        """`flags` are those of the plan, of which the variables count."""
        self._root = root
        self._flags = [flag for flag in flags if flag.startswith("-var")]
        self.loops = Loops(root.configuration)
        self.rows = Rows(root.configuration, self.loops)
        # The cells by key, or None after a failure.
        self._columns: dict[_Column, dict[str, Cell] | None] = {}

    def evaluate(self, readers: Iterable[Node], with_entries: Iterable[Node] = ()) -> None:
        """Evaluate the keys of some readers and the entries of some units, in at most one run."""
        columns: dict[_Column, set[Node]] = {}
        for unit in with_entries:
            inputs = self.loops.describe(unit).inputs.union(
                *(row.inputs for row in self.rows.of(unit))
            )
            columns |= dict.fromkeys((self._entry_column(unit), self._shared_column(unit)), inputs)
        for reader in sorted(readers):
            for keys in self.loops.by_key(reader, for_locks=False).values():
                inputs = self.loops.describe(reader).inputs
                columns |= {self._column(reader, _KEY % key): inputs for key in keys}
        new = {column: inputs for column, inputs in columns.items() if column not in self._columns}
        if not new:
            return

        self._columns |= dict.fromkeys(new)
        # The real plan reports any error of the configuration.
        with suppress(FallbackError, PlanFailedError):
            self._columns |= self._plan(new)
        if self._root.binary.interrupts:
            raise KeyboardInterrupt

    def entries(self, unit: Node) -> dict[str, Cell] | None:
        """Return each key's value and rows, or None if a key is unknown or needs escaping."""
        cells = self._columns.get(self._entry_column(unit))
        return cells if cells is not None and all(map(_is_plain, cells)) else None

    def shared(self, unit: Node) -> Cell | None:
        """Return the rows that all entries of a unit share, if they have been evaluated."""
        cells = self._columns.get(self._shared_column(unit))
        return cells["only"] if cells else None

    def reads(self, reader: Node, unit: Node) -> dict[str, set[str]] | None:
        """Return the instances of a unit that each instance of a reader reads, if that is known.

        A key that is sensitive, unknown or needs escaping gives the address of the whole unit.
        """
        expressions = self.loops.by_key(reader, for_locks=False).get(unit)
        if not expressions:
            return None
        found: dict[str, set[str]] = {}
        for expression in expressions:
            cells = self._cells(reader, _KEY % expression)
            if cells is None:
                return None
            for address, key in cells.items():
                instances = found.setdefault(address, set())
                if key.marks or has_unknown(key.value):
                    instances.add(show(unit))
                elif key.value is not None:
                    instances.add(instance_address(unit, key.value))
        return found

    def _cells(self, reader: Node, expression: str) -> dict[str, Cell] | None:
        """Return a column by the addresses of the reader's instances, except escaped ones."""
        cells = self._columns.get(self._column(reader, expression))
        if cells is None:
            return None
        if not self.loops.repetition(reader):
            return {show(reader): cells["only"]}
        return {
            instance_address(reader, key): cell for key, cell in cells.items() if _is_plain(key)
        }

    def _entry_column(self, unit: Node) -> _Column:
        # The values of a loop over a block are objects, which its entries read by key.
        value = [] if self.loops.describe(unit).loops_over else ["each.value"]
        rows = [_ROW % row.expression for row in self.rows.of(unit) if not row.is_shared]
        return self._column(unit, f"[{', '.join(value + rows)}]")

    def _shared_column(self, unit: Node) -> _Column:
        rows = [_ROW % row.expression for row in self.rows.of(unit) if row.is_shared]
        return _Column(block_of(unit).module, _ONCE, f"[{', '.join(rows)}]")

    def _column(self, reader: Node, expression: str) -> _Column:
        for_each = self.loops.describe(reader).for_each or _ONCE
        return _Column(block_of(reader).module, for_each, expression)

    def _plan(self, columns: Mapping[_Column, set[Node]]) -> dict[_Column, dict[str, Cell]]:
        """Run Terraform for some columns, each of which comes with the items that it needs."""
        root = self._root
        inputs = columns.values()
        chosen = cut(root.configuration, root.statements, Scope(frozenset().union(*inputs)))
        if any(node.is_object for node in chosen.keep):
            raise FallbackError("the validation of a variable reads an object")

        named = {f"kl_{number}": column for number, column in enumerate([_CONTROL, *columns])}
        flags = terraform_flags.without(self._flags, *terraform_flags.JSON_OUTPUT)
        flags += ["-lock=false", "-json"]  # with -json, Terraform renders no values
        options = RoundOptions(takes_lock=False, has_providers=False)
        with scratch_workplace(root, chosen, set(), flags, options) as (workplace, scratch):
            try:
                scratch_checks.before_plan(root.configuration, chosen, scratch, flags)
                for name, (module, for_each, expression) in named.items():
                    scratch.append(module, _RESOURCE % (name, for_each, expression))
                workplace.plan()
                found = _read_checked(workplace.run.plan, named)
            finally:
                root.runs.end(workplace.run)
        return found


def _read_checked(plan: Path, named: Mapping[str, _Column]) -> dict[_Column, dict[str, Cell]]:
    """Return the columns in a plan file, or none if kl misreads its format."""
    try:
        found = {named[name]: cells for name, cells in read_cells(plan).items()}
        control = found.pop(_CONTROL)
        unknown = control.pop("unknown")
    except UNREADABLE:
        return {}
    return found if control == _CONTROL_CELLS and has_unknown(unknown.value) else {}


def instance_address(unit: Node, key: str) -> str:
    """Return the address of an instance, or that of its unit if the key needs escaping."""
    return f'{show(unit)}["{key}"]' if _is_plain(key) else show(unit)


def _is_plain(key: str) -> bool:
    return key.isprintable() and not _NEEDS_ESCAPE.search(key) and not has_recent_character(key)
