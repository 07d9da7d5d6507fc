"""Find in the output of a failed plan or apply which objects have failed.

The result is stored and posted to a webhook, but a provider's message can quote a secret. So only
addresses are taken from the output, and only those whose block kl knows from the configuration
or the plan. Two errors are also recognized by their summaries: a stale plan, and a locked state.
"""

import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Self

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.remote_states import remote_states
from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.terraform.errors import ADDRESS, STRING_KEY, plain_text, read_errors
from pyengine.errors import KilolockError
from pyengine.text.wording import listed

_MOST_ADDRESSES: Final = 100

_DESTRUCTION: Final = re.compile(
    rf"(?m)^({ADDRESS})(?: \(\w+ object \w+\))?: (Destroying\.\.\.|Destruction complete)"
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
        found = read_errors(errors)
        candidates = {error.address for error in found}
        candidates |= _unfinished_destructions(plain_text(progress))

        addresses: set[str] = set()
        with suppress(KilolockError, OSError):  # a missing module may be the very failure
            addresses = _safe_addresses(candidates, configuration, planned_blocks)

        # A later error may quote the Terraform of a provisioner.
        return cls(
            sorted(addresses)[:_MOST_ADDRESSES],
            is_stale=bool(found) and found[0].is_stale_plan,
            is_locked=bool(found) and found[0].is_lock_failure,
        )

    def explain(self, failure: str) -> str:
        """Add the cause to a phrase such as "the plan failed"."""
        if self.is_locked:
            return f"{failure}: the state was locked, or the lock was refused"
        return f"{failure} at {listed(self.addresses, 3)}" if self.addresses else failure


def without_keys(text: str) -> str:
    """Mask the string keys of all addresses in a text."""
    return re.sub(STRING_KEY, '["***"]', text)


def _safe_addresses(
    candidates: set[str], configuration: Configuration, planned_blocks: Iterable[str]
) -> set[str]:
    """Return the addresses of known blocks, without the keys that may be secret."""
    planned = set(map(node_of, planned_blocks))
    addresses = set()
    for address in candidates:
        if re.fullmatch(ADDRESS, address):
            block = node_of(address)
            if block in planned or block in configuration:
                addresses.add(address)

    # Terraform refuses a sensitive key, but terraform_remote_state drops that mark.
    if addresses and (configuration.unreadable or remote_states(configuration)):
        return set(map(without_keys, addresses))
    return addresses


def _unfinished_destructions(progress: str) -> set[str]:
    """Return the objects whose destruction began and did not end. Such an error has no address."""
    running: dict[str, int] = {}  # an address may also have deposed objects
    for address, event in _DESTRUCTION.findall(progress):
        running[address] = running.get(address, 0) + (1 if event == "Destroying..." else -1)
    return {address for address, number in running.items() if number > 0}
