"""A server that asks for tokens."""

import json
from dataclasses import dataclass
from typing import Any

import httpx

from tests.support.servers.service import Server


@dataclass(frozen=True)
class Guarded:
    """A server that asks for tokens of its database."""

    server: Server

    def token(self, *permissions: str, **options: str) -> str:
        """Create a token. Options are those of kl.create_token."""
        arguments = {"name": "a token", "permissions": permissions} | options
        query = "select kl.call('create_token', %(arguments)s) -> 0 ->> 'token'"
        return str(self.server.rows(query, arguments=json.dumps(arguments))[0][0])

    def request(self, token: str, method: str, path: str, **options: Any) -> httpx.Response:  # noqa: ANN401
        """Send a request with a token."""
        headers = {"Authorization": f"Bearer {token}"} | options.pop("headers", {})
        return self.server.client.request(method, path, headers=headers, **options)
