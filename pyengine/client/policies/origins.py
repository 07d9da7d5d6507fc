"""Trace where an unknown value of a plan comes from.

The ID or ARN of an object that the same plan creates cannot be one that a policy forbids. A value
is such a *new ID* only if it is nothing else: it may pass through local values and modules, but
nothing is computed from it. Providers and some functions make a whole collection unknown if one
element is, so such a collection must also have no known element. An unknown key may select any
value.

    aws_iam_policy.new.arn                          a new ID
    var.create ? aws_vpc.new[0].id : var.vpc_id     a new ID, since the value is unknown
    "arn:aws:iam::${account.new.id}:role/admin"     no new ID
    [aws_iam_policy.new.arn, "arn:aws:iam::..."]    no new ID, and neither is sort(...)[0] of that

Any other unknown value stops a mandatory policy, and its origin decides the advice.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Final

from pyengine.client.configuration.graph.demands import (
    NO_FIELD,
    NO_VALUE,
    WHOLE,
    Demand,
    Part,
    demands,
)
from pyengine.client.configuration.graph.dependencies import ALL, Configuration
from pyengine.client.configuration.graph.value_flow import (
    INSTANCES,
    Read,
    Reads,
    Untraced,
    ValueFlow,
)
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node, node_of, parent, show
from pyengine.client.policies.plan_json import Path, PlanJson, true_paths

# The functions whose result has only parts of their arguments.
_PASSING: Final = frozenset(
    {"[*]", "try", "coalesce", "coalescelist", "one", "values", "merge", "concat", "flatten"}
    | {"compact", "distinct", "sort", "tolist", "toset", "tomap", "tostring", "slice", "join"}
)
# The functions that do so too, with the position of the argument that selects the part.
_SELECTING: Final = {"?": 0, "element": 1, "lookup": 1, "zipmap": 0}
# Those of both kinds whose whole result is unknown if any element of their argument is.
_BLURRING: Final = ("compact", "distinct", "sort", "tolist", "toset", "lookup", "join")
_UNKNOWN_FUNCTIONS: Final = ("timestamp", "uuid", "bcrypt")


class Origins:
    """The origins of the unknown values in one plan."""

    def __init__(self, plan: PlanJson, configuration: Configuration) -> None:
        self._configuration = configuration
        self._flow = ValueFlow(configuration, with_counts=False)
        # By block, the actions of its instances.
        self._actions: dict[Node, set[tuple[str, ...]]] = defaultdict(set)
        # By block and unknown attribute, the actions of the instances in which it is unknown.
        self._unknown: dict[Node, dict[str, set[tuple[str, ...]]]] = defaultdict(dict)
        for resource in plan.resource_changes:
            block, change = node_of(resource.address), resource.change
            self._actions[block].add(change.actions)
            for name, *_ in filter(None, true_paths(change.after_unknown)):
                self._unknown[block].setdefault(str(name), set()).add(change.actions)
        self.is_new_id = cache(self._is_new_id)
        self.advise = cache(self._advise)

    def _is_new_id(self, block: Node, path: Path) -> bool:
        reads = self._flow.reads(block, _part_of(path))
        origins = list(self._unknown_among(reads))
        if not origins or not all(self._identifies_new_object(*origin) for origin in origins):
            return False
        if any(isinstance(read, Untraced) for read in reads):
            return False

        may_hide_known = str(path[-1]).endswith("s")  # a list
        written: list[terms.Term] = []
        for item, term, part in self._flow.steps(block, _part_of(path)):
            written += _leaves(term, part)
            loops = [each for each in terms.walk(term) if isinstance(each, terms.For)]
            needed = list(demands(term, part))
            calls = [each for each in needed if isinstance(each, terms.Call)]
            deciding = [*_keys(term), *(each for call in calls for each in _computed_from(call))]
            if any(call.function in _UNKNOWN_FUNCTIONS for call in calls):
                return False
            if self._reads_unknown(item, terms.Tuple(deciding), loops):
                return False
            # `try` blurs too, which matters only if a part of its result is then selected.
            selects_from_try = any(
                isinstance(each, Demand) and NO_VALUE in each.part.path for each in needed
            )
            for call in calls:
                if call.function in _BLURRING or (call.function == "try" and selects_from_try):
                    may_hide_known |= self._reads_unknown(item, terms.Tuple(call.arguments), loops)

        if any(isinstance(leaf, terms.Unparsed) and leaf.parts for leaf in written):  # a template
            return False
        has_known = any(map(_is_text, written)) or any(map(self._is_known, reads))
        return not (may_hide_known and has_known)

    def _advise(self, block: Node, path: Path) -> str:
        """Return how to make a value known."""
        origins = self._unknown_among(self._flow.reads(block, _part_of(path)))
        suppliers = {supplier for supplier, _ in origins}
        if not suppliers:
            return "No other object supplies it, so only -ignore-policy lets it pass"

        supplier = min(suppliers, key=show)
        first, cause = [supplier], f"{show(supplier)} supplies it"
        if supplier.kind == "data":  # it is read as soon as its dependencies have no changes
            needs = self._configuration.closure([supplier], order=True)
            pending = (each for each in needs if self._actions.get(each, set()) - {("no-op",)})
            first = sorted((each for each in pending if each.kind == "resource"), key=show)
            cause += f", and waits for {', '.join(map(show, first)) or 'its dependencies'}"
        if any(len(actions) > 1 for each in first for actions in self._actions[each]):
            return (
                f"{cause}, which the plan replaces. First add the replacement as a new block, and"
                " apply that in a change of its own"
            )
        # No edit updates a supplier alone if the reader already exists.
        return f"{cause}. First apply that in a change of its own, or with -target"

    def _unknown_among(self, reads: Reads) -> Iterator[tuple[Node, str]]:
        """Yield each block and unknown attribute that some reads may take."""
        for read in reads:
            if isinstance(read, Read):
                for name in self._unknown.get(read.node, ()):
                    if not read.path or read.path[0] in (name, ALL):
                        yield read.node, name

    def _identifies_new_object(self, block: Node, name: str) -> bool:
        """Return whether an attribute is the own ID of a created object, as key_id is of a key."""
        noun = block.type.rpartition("_")[2]
        is_own = name in ("id", "arn", f"{noun}_id") or name == noun == "bucket"
        return is_own and all("create" in actions for actions in self._unknown[block][name])

    def _reads_unknown(
        self, item: Node, term: terms.Term, loops: Sequence[terms.For], part: Part = WHOLE
    ) -> bool:
        """Return whether a part of a term may be unknown. `loops` may bind its names."""
        for demand in (each for each in demands(term, part) if isinstance(each, Demand)):
            for loop in (each for each in loops if each.names[-1] == demand.name):
                others = [each for each in loops if each is not loop]
                if self._reads_unknown(item, loop.collection, others, demand.part.behind(ALL)):
                    return True
            # That an attribute exists is known, even if its value is not.
            reads = self._flow.reads_of(item, demand)
            values: Reads = {
                read for read in reads if isinstance(read, Read) and read.path[1:] != (NO_FIELD,)
            }
            if any(self._unknown_among(values)):
                return True
        return False

    def _is_known(self, read: object) -> bool:
        """Return whether a read may add a known element to a list."""
        if not isinstance(read, Read):
            return True
        if read.node.kind == "var":  # a module's variable only passes its argument on
            call = parent(read.node.module)
            argument = Node(call.module, f"{call.key}({read.node.name})")
            return not read.node.module or argument not in self._configuration
        if read.path == INSTANCES:
            return False
        is_new = all("create" in actions for actions in self._actions.get(read.node, ()))
        return not (is_new and any(self._unknown_among({read})))


def _part_of(path: Path) -> Part:
    """The order of a set is not the file's, so an index stands for each element."""
    return Part(tuple(step if isinstance(step, str) else ALL for step in path))


def _computed_from(call: terms.Call) -> list[terms.Term]:
    """Return the terms from which a call computes, instead of passing them on."""
    if call.function in _PASSING:
        return []
    if call.function in _SELECTING and not call.expands:
        return [call.arguments[_SELECTING[call.function]]]
    return [call] if call.function == "length" else call.arguments


def _keys(term: terms.Term) -> Iterator[terms.Term]:
    """Yield the keys by which a term selects values, or builds a map in a loop."""
    for each in terms.walk(term):
        if isinstance(each, terms.Step | terms.For) and each.key:
            yield each.key


def _leaves(term: terms.Term, part: Part) -> Iterator[terms.Term]:
    """Yield the innermost terms that may supply a part of a term. A key supplies none."""
    match term:
        case terms.Literal() | terms.Unparsed():
            yield term
        case terms.Object(fields):
            for name, field in fields.items():
                if inner := part.below(name):
                    yield from _leaves(field, inner)
        case terms.Tuple(items):
            for item in items:
                yield from _leaves(item, part.in_list())
        case terms.Step(base):
            yield from _leaves(base, WHOLE)
        case terms.Call("lookup", [table, _, *default]):
            yield from _leaves(terms.Tuple([table, *default]), WHOLE)
        case _:
            for each in terms.parts_of(term):
                yield from _leaves(each, WHOLE)


def _is_text(term: terms.Term) -> bool:
    return isinstance(term, terms.Literal) and isinstance(term.value, str) and term.value != ""
