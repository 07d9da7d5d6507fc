"""Match the providers of a state with the provider blocks whose source is computed.

Terraform 1.17 allows variables and local values in `required_providers`. A refresh must not take
such a provider for one without a block, which would read the account of the environment.
"""

import re
from collections.abc import Container, Sequence
from typing import Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.provider_graph import ProviderAddress, default_name
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.expressions import is_template
from pyengine.client.configuration.values.evaluation import Values
from pyengine.client.configuration.values.variables import Variables
from pyengine.provider.address import parse_source
from pyengine.provider.errors import ProviderError

# A template that ends with the provider's type, such as "${var.organization}/aws".
_LITERAL_TYPE: Final = re.compile(r'(?:\$\{")?[^"]*/([\w-]+)(?:"\})?')


class ComputedSources:
    """The provider blocks of a configuration whose source is no literal."""

    def __init__(self, configuration: Configuration, flags: Sequence[str]) -> None:
        """`flags` has the -var and -var-file flags."""
        self._configuration = configuration
        # The source of each such block, or None if kl cannot evaluate it.
        self._sources: dict[Node, str | None] = {}
        for block in configuration.nodes("provider"):
            template = configuration.providers.source_of(block)
            if is_template(template):
                values = Values(configuration, Variables(configuration.directory, flags))
                source = values.before_expansion(block.module).of(f'"{template}"')
                self._sources[block] = _as_source(source)

    def source_of(self, block: Node) -> str | None:
        """Return the source of any provider block, or None if it is unknown."""
        return self._sources.get(block, self._configuration.providers.source_of(block))

    def blocks_of(self, address: ProviderAddress) -> list[Node]:
        """Return the blocks whose computed source gives them this address."""
        blocks = self._candidates(address)
        return [block for block in blocks if self._sources[block] == address.source]

    def find_doubt(self, address: ProviderAddress, in_state: Container[str]) -> str | None:
        """Describe a block that may belong to an address, although no block matches that.

        The apply may have had other variables, so a different source does not rule a block out.
        A different type does, if it is literal or if the state has that provider, too.
        """
        for block in self._candidates(address):
            source = self._sources[block]
            known_type = None
            if literal := _LITERAL_TYPE.fullmatch(self._configuration.providers.source_of(block)):
                known_type = literal[1].lower()
            elif source and source in in_state:
                known_type = default_name(source)
            if known_type in (None, default_name(address.source)):
                return self.describe(block)
        return None

    def describe(self, block: Node) -> str:
        """Say what kl knows of a block's source, and where that is set."""
        requirement = Node(block.module, f"required.{block.key.split('.')[1]}")
        subject = f"the source of {show(block)} at {self._configuration.location(requirement)}"
        if source := self._sources[block]:
            return f"{subject} is {source} with these variables"
        return f"{subject} cannot be evaluated"

    def _candidates(self, address: ProviderAddress) -> list[Node]:
        """Return the blocks that have the module and the alias of an address."""
        return [
            block
            for block in self._sources
            if block.module == address.module
            and ".".join(block.key.split(".")[2:]) == address.alias
        ]


def _as_source(value: object) -> str | None:
    try:
        return parse_source(value.lower()).short if isinstance(value, str) else None
    except ProviderError:
        return None
