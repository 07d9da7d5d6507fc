"""Find in the output of a failed plan or apply which objects have failed.

The result is stored and posted to a webhook, but a provider's message can quote a secret. So only
addresses are taken from the output, and only those whose block kl knows from the configuration
or the plan. Two errors are also recognized by their summaries: a stale plan, and a locked state.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Self

import msgspec

from cli.configuration.addresses import node_of
from cli.configuration.graph import Configuration
from cli.configuration.remote_states import remote_states
from pyengine.errors import KilolockError
from pyengine.wording import listed

_STALE: Final = ("Saved plan is stale", "Saved plan does not match the given state")
_LOCKED: Final = "Error acquiring the state lock"
_MOST_ADDRESSES: Final = 100

_COLOR: Final = re.compile(r"\x1b\[[0-9;]*m")
_FRAME: Final = re.compile(r"(?m)^│ ?")
_STRING_KEY: Final = r'\["(?:[^"\\\n]|\\.)*"\]'
_STEP: Final = rf"[\w-]+(?:\[\d+\]|{_STRING_KEY})?"
_ADDRESS: Final = rf"{_STEP}(?:\.{_STEP})+"
_HEADING: Final = re.compile(r"(?m)^(Error|Warning): ")
# The subject of an error is in a line such as "  with aws_vpc.main,".
_SUBJECT: Final = re.compile(rf"(?m)^  with ({_ADDRESS}),$")
# A failed condition or expression has no subject, but its source has the header of its block.
_ROOT_BLOCK: Final = re.compile(
    r'(?m)^  on [^/\n]+ line \d+, in (resource|data) "([\w-]+)" "([\w-]+)":$'
)
# The error of `prevent_destroy` has the address only in its message.
_PROTECTED: Final = re.compile(
    rf"(?m)^Resource\s+(?:instance\s+)?({_ADDRESS})\s+has\s+(?:lifecycle\.)?prevent_destroy"
)
_DESTRUCTION: Final = re.compile(
    rf"(?m)^({_ADDRESS})(?: \(\w+ object \w+\))?: (Destroying\.\.\.|Destruction complete)"
)


@dataclass(frozen=True)
class Diagnosis:
    """The facts about a failure that are safe to store."""

    # The objects that have failed.
    addresses: list[str]
    # Terraform has refused the plan, and has changed nothing.
    is_stale: bool = False
    # Terraform could not acquire the state lock.
    is_locked: bool = False

    @classmethod
    def read(
        cls,
        errors: bytes,
        configuration: Configuration,
        progress: bytes = b"",
        planned_blocks: Iterable[str] = (),
    ) -> Self:
        """Diagnose a failure from Terraform's output.

        `errors` is the stream with the errors, as text or as JSON. `progress` has lines such as
        "Destroying...". `planned_blocks` adds the blocks that the configuration may no longer have.
        """
        text = _plain(errors)
        found = list(_text_errors(text)) or list(_json_errors(text))
        candidates = {address for _, address in found} | _unfinished_destructions(_plain(progress))

        addresses: set[str] = set()
        with suppress(KilolockError, OSError):  # a missing module may be the very failure
            addresses = _safe_addresses(candidates, configuration, planned_blocks)

        # A later error may quote the Terraform of a provisioner.
        first_summary = found[0][0] if found else ""
        return cls(
            sorted(addresses)[:_MOST_ADDRESSES],
            is_stale=first_summary in _STALE,
            is_locked=first_summary == _LOCKED,
        )

    def explain(self, failure: str) -> str:
        """Add the cause to a phrase such as "the plan failed"."""
        if self.is_locked:
            return f"{failure}: the state was locked, or the lock was refused"
        return f"{failure} at {listed(self.addresses)}" if self.addresses else failure


def without_keys(text: str) -> str:
    """Mask the string keys of all addresses in a text."""
    return re.sub(_STRING_KEY, '["***"]', text)


def _safe_addresses(
    candidates: set[str], configuration: Configuration, planned_blocks: Iterable[str]
) -> set[str]:
    """Return the addresses of known blocks, without the keys that may be secret."""
    planned = set(map(node_of, planned_blocks))
    addresses = set()
    for address in candidates:
        if re.fullmatch(_ADDRESS, address):
            block = node_of(address)
            if block in planned or block in configuration:
                addresses.add(address)

    # Terraform refuses a sensitive key, but terraform_remote_state drops that mark.
    if addresses and (configuration.unreadable or remote_states(configuration)):
        return set(map(without_keys, addresses))
    return addresses


def _plain(output: bytes) -> str:
    """Decode Terraform's output, without colors and the frames around errors."""
    return _FRAME.sub("", _COLOR.sub("", output.decode(errors="replace")))


def _text_errors(text: str) -> Iterator[tuple[str, str]]:
    """Yield the summary of each error with its address, which may be empty."""
    parts = _HEADING.split(text)[1:]
    for severity, body in zip(parts[::2], parts[1::2], strict=True):
        if severity != "Error":
            continue
        address = ""
        if subject := _SUBJECT.search(body) or _PROTECTED.search(body):
            address = subject[1]
        elif block := _ROOT_BLOCK.search(body):
            address = ".".join(block.groups()).removeprefix("resource.")
        yield body.partition("\n")[0].strip(), address


def _json_errors(text: str) -> Iterator[tuple[str, str]]:
    """Yield the same as `_text_errors`, for the output of -json."""
    for line in text.split("\n"):
        with suppress(msgspec.DecodeError, LookupError, TypeError):
            event = msgspec.json.decode(line)
            if event["type"] == "apply_errored":
                yield "", event["hook"]["resource"]["addr"]
            elif event["diagnostic"]["severity"] == "error":
                yield event["diagnostic"]["summary"], event["diagnostic"].get("address", "")


def _unfinished_destructions(progress: str) -> set[str]:
    """Return the objects whose destruction began and did not end. Such an error has no address."""
    running: dict[str, int] = {}  # an address may also have deposed objects
    for address, event in _DESTRUCTION.findall(progress):
        running[address] = running.get(address, 0) + (1 if event == "Destroying..." else -1)
    return {address for address, number in running.items() if number > 0}
