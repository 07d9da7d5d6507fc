"""A directory of state files, and the repeated import of it."""

import os
from dataclasses import dataclass
from pathlib import Path

from tests.support.processes.client import Kl
from tests.support.servers.service import Server
from tests.support.states.documents import encoded


@dataclass(frozen=True)
class Mirror:
    """The directory `source`, whose states get a prefix that no other test uses."""

    kl: Kl
    server: Server
    prefix: str

    def save(self, key, document, written_at=None):
        path = Path("source", key).absolute()
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(encoded(document))
        if written_at:
            os.utime(path, (written_at, written_at))
        return path

    def command(self, *words, exit_code=0):
        done = self.kl(*words, f"-state-url={self.server.url}")
        assert done.exit_code == exit_code, (done.err, done.out)
        return done

    def update(self, *options, exit_code=0):
        words = "migrate", "from", "source", f"-prefix={self.prefix}"
        return self.command(*words, *options, exit_code=exit_code)

    def run(self, *words, exit_code=0):
        return self.command("mirror", *words, f"-prefix={self.prefix}", exit_code=exit_code)

    def migrate(self, *words, exit_code=0):
        return self.command("migrate", *words, f"-prefix={self.prefix}", exit_code=exit_code)

    def stored(self, name):
        backend = self.backend(name)
        return [backend.get(f"v{number + 1}").json() for number in range(backend.versions())]

    def as_owner(self, name, query):
        return self.server.rows(query, name=f"{self.prefix}/{name}")

    def findings(self):
        """Return each state's finding, except copies: other tests store equal documents."""
        query = """
            select state_name, cause from kl.source_findings
            where state_name ^@ %(name)s and cause <> 'copy'
        """
        return {name.partition("/")[2]: cause for name, cause in self.backend("").rows(query)}

    def backend(self, name):
        return self.server.backend(f"{self.prefix}/{name}")

    def names(self):
        names = [row["name"] for row in self.server.call("list_states")]
        below = f"{self.prefix}/"
        return sorted(name.removeprefix(below) for name in names if name.startswith(below))

    def page(self, path, **parameters):
        return self.server.client.get(f"/ui/{path}", params=parameters).raise_for_status().text
