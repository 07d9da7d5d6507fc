"""Name the inputs that a review leaves free.

Whatever reaches an apply is bound, or the summary names it. bound_inputs.py binds the inputs that
have a value in the plan. This file takes the same reads, and names each that has got no digest or
may differ from it.

Another merge can change most of them, through a file or an upstream root. Such an input is
*shared*, and bounds.py applies its root only if no merge has come between.
"""

from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.remote_states import is_remote_state
from pyengine.client.configuration.graph.value_flow import SURROUNDINGS, AnyRead, FileRead, Untraced
from pyengine.client.configuration.syntax.addresses import show
from pyengine.client.configuration.syntax.expressions import FILE_CALL, template_code
from pyengine.client.configuration.values.named_files import content_digest
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.notices import FREE_INPUTS
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.values.masking import COMPOSING, PlanValues
from pyengine.client.roots.outcome import BoundInput, RootOutcome
from pyengine.client.roots.reviewing.bound_inputs import ReviewInputs
from pyengine.client.roots.running.work import RootTask


class Reason(StrEnum):
    """Why an input is free, as the summary and the review file say it."""

    SECRET = "secret"  # noqa: S105
    LISTED = "unbound_attributes"
    EPHEMERAL = "ephemeral"
    CREDENTIALS = "credentials"
    DEFERRED = "read during the apply"
    NOT_EVALUATED = "not evaluated"
    UNKNOWN_SYNTAX = "unknown syntax"


_Free = tuple[str, Reason]
# The user has listed these, or they are issued anew for each job.
_UNSHARED: Final = (Reason.LISTED, Reason.EPHEMERAL, Reason.CREDENTIALS)


def bind_inputs(
    task: RootTask, module: RootModule, outcome: RootOutcome, planned: PlanValues, key: bytes
) -> list[str]:
    """Give an outcome the bound and the free inputs for its review file. Return the notices."""
    unbound = list(module.settings.unbound_attributes)
    inputs = ReviewInputs(
        module,
        Variables(module.directory, task.request.flags),
        planned,
        outcome.changes,
        planned.changes,
        outcome.hidden_arguments,
        unbound,
        reads_schemas=True,
    )
    outcome.inputs = inputs.record(key, binds_secrets=task.options.binds_secrets)

    found = _FreeInputs(module.configuration, inputs, outcome.inputs).find()
    free: dict[str, Reason] = {}
    for name, reason in found:
        if not inputs.is_listed(name):
            free.setdefault(name, reason)
    free = dict(sorted(free.items())) | dict.fromkeys(unbound, Reason.LISTED)

    outcome.free_inputs = {name: reason.value for name, reason in free.items()}
    names = ", ".join(f"{name} ({reason})" for name, reason in free.items())
    return [f"{FREE_INPUTS}{names}"] if free else []


def find_shared(free_inputs: Mapping[str, str]) -> list[str]:
    """Return the names of the free inputs that another merge can change."""
    shared = []
    for name, reason in free_inputs.items():
        # A login in an upstream output is stored, and may be that of another account.
        is_stored_login = reason == Reason.CREDENTIALS and "data.terraform_remote_state." in name
        if is_stored_login or reason not in _UNSHARED:
            shared.append(name)
    return shared


class _FreeInputs:
    """The inputs that reach the changes of one root, but cannot stop its apply."""

    def __init__(
        self, configuration: Configuration, inputs: ReviewInputs, recorded: Mapping[str, BoundInput]
    ) -> None:
        self._configuration, self._inputs, self._recorded = configuration, inputs, recorded
        self._name_of = inputs.of_plan.name_of

    def find(self) -> Iterator[_Free]:
        """Yield each with its reason. One that occurs twice has its best reason first."""
        yield from ((name, Reason.SECRET) for name, each in self._recorded.items() if each.is_free)
        deciding = self._inputs.find_deciding(self._recorded)
        for read in deciding:
            yield from self._of_read(read)
        for read in self._inputs.credentials - deciding:
            yield self._name_of(read), Reason.CREDENTIALS
        if self._configuration.unreadable:
            yield "all inputs except variables", Reason.UNKNOWN_SYNTAX

    def _of_read(self, read: AnyRead) -> Iterator[_Free]:
        """Yield what a read takes beyond its recorded inputs."""
        if isinstance(read, Untraced) and read.is_unknown:
            yield read.name, Reason.UNKNOWN_SYNTAX
        elif isinstance(read, Untraced):
            yield read.name, Reason.EPHEMERAL if read.is_ephemeral else Reason.NOT_EVALUATED
        elif isinstance(read, FileRead) and read.function == "fileset":
            if not self._inputs.of_plan.listing_of(read):
                yield self._name_of(read), Reason.NOT_EVALUATED
        elif isinstance(read, FileRead):
            yield from self._of_file(read)
        elif read.node in self._inputs.of_plan.deferred:
            if not read.node.type.endswith(COMPOSING):  # its arguments are bound
                yield show(read.node), Reason.DEFERRED
        elif is_remote_state(read.node):
            for name in self._inputs.of_plan.partly_unknown(read):
                yield name, Reason.NOT_EVALUATED

    def _of_file(self, read: FileRead) -> Iterator[_Free]:
        name, files = self._name_of(read), self._inputs.of_plan.files_of(read)
        if files is None:
            yield name, Reason.NOT_EVALUATED
        elif read.function == "templatefile" and not self._inputs.is_listed(name):
            codes = (template_code(path.read_bytes()) for path in files if content_digest(path))
            if any(FILE_CALL.search(code) or SURROUNDINGS.search(code) for code in codes):
                yield f"calls in {name}", Reason.NOT_EVALUATED
