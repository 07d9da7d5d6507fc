"""Engineers who edit Vault's groups and PostgreSQL's roles, and the children of both."""

import subprocess
from contextlib import contextmanager

from tests.support.modules.scoped_plans import files_of, kl
from tests.support.processes.waiting import wait_for
from tests.support.teams.branches import Team

GROUP_WRITE = "identity/group/id/"

_VAULT = """
resource "vault_identity_entity" "person" {
  for_each = toset(["amy", "ben", "cat"])
  name     = each.key
}
resource "vault_identity_group" "all" {
  for_each = yamldecode(file("groups.yaml"))
  name     = each.key
  policies = [each.value]
  lifecycle { ignore_changes = [member_entity_ids] }
}
resource "vault_identity_group_member_entity_ids" "all" {
  for_each = { for key, is_on in yamldecode(file("members.yaml")) : key => split("-", key) if is_on }

  group_id          = vault_identity_group.all[each.value[0]].id
  member_entity_ids = [vault_identity_entity.person[each.value[1]].id]
  exclusive         = false
}
"""  # noqa: E501
_POSTGRESQL = """
resource "postgresql_role" "all" {
  for_each         = yamldecode(file("roles.yaml"))
  name             = each.key
  connection_limit = each.value
  lifecycle { ignore_changes = [roles] }
}
resource "postgresql_grant_role" "all" {
  for_each = { for key, is_on in yamldecode(file("grants.yaml")) : key => split("-", key) if is_on }

  role       = postgresql_role.all[each.value[0]].name
  grant_role = each.value[1]
}
"""
# The first value of each entry, by its file. A child's key starts with that of its parent.
_VAULT_ENTRIES = {
    "groups": {"red": "read", "blue": "read"},
    "members": {
        f"{group}-{person}": person != "cat"
        for group in ("red", "blue")
        for person in ("amy", "ben", "cat")
    },
}
_POSTGRESQL_ENTRIES = {
    "roles": {"shop": 10, "wiki": 10},
    "grants": {
        f"{role}-{granted}": granted != "pg_read_all_data"
        for role in ("shop", "wiki")
        for granted in ("pg_monitor", "pg_write_all_data", "pg_read_all_data")
    },
}


class Company:
    """A team with one state for the given services."""

    def __init__(self, folder, backend, *, vault=None, postgresql=None):
        self.vault, self.postgresql = vault, postgresql
        self.first_entries = (_VAULT_ENTRIES if vault else {}) | (
            _POSTGRESQL_ENTRIES if postgresql else {}
        )
        text = (_VAULT if vault else "") + (_POSTGRESQL if postgresql else "")
        text += _data_files(self.first_entries)
        self.team = Team(folder, backend, text, services=list(filter(None, (vault, postgresql))))

    def extend(self, text, entries):
        """Add files and entries to the default branch, and apply them with plain Terraform."""
        main = self.team.main
        for name, content in files_of(text + _data_files(entries), 1).items():
            if content.strip():
                main.terraform.write(content, name)
        main.terraform.apply()
        main.shell("commit extend")
        main.kl("plan -changed -refresh")
        self.first_entries = self.first_entries | entries

    def engineer(self, actor, *edit):
        """Return a new clone, with a commit of `edit`: a file, a key and a value."""
        engineer = self.team.clone(actor)
        self.commit(engineer, *edit)
        return engineer

    def commit(self, engineer, name, key, value):
        text = (engineer.folder / f"{name}.yaml").read_text()
        (old,) = [line for line in text.splitlines(keepends=True) if line.startswith(f"{key}:")]
        engineer.commit(f"{name}.yaml", old, _line(key, value))

    def live(self):
        """Return each entry as the services have it."""
        return {
            name: {key: getattr(self, f"_read_{name}")(*key.split("-")) for key in entries}
            for name, entries in self.first_entries.items()
        }

    @contextmanager
    def hanging(self, engineer, line):
        """Run an apply whose write to a group hangs until the block ends. It must succeed."""
        with kl(engineer.terraform).running(*line.split()) as running:
            with self.vault.link.holding_write(GROUP_WRITE) as arrived:
                wait_for(lambda: arrived.is_set() or running.process.poll() is not None)
                assert arrived.is_set(), running.finish().out
                yield running
            done = running.finish()
            assert done.exit_code == 0, done.out

    def wait_until_queued(self, *commands):
        """Return once each command waits for a lock, or has ended."""
        query = "select from kl.holders where state_name = %(name)s and waits"

        def count_alive():
            return sum(running.process.poll() is None for running in commands)

        wait_for(lambda: count_alive() <= len(self.team.backend.rows(query)))

    def _read_vault(self, kind, name):
        return self.vault.api.get(f"/v1/identity/{kind}/name/{name}").json()["data"]

    def _read_groups(self, group):
        (policy,) = self._read_vault("group", group)["policies"]
        return policy

    def _read_members(self, group, person):
        members = self._read_vault("group", group)["member_entity_ids"] or []
        return self._read_vault("entity", person)["id"] in members

    def _read_roles(self, role):
        query = "select rolconnlimit from pg_roles where rolname = %s"
        return self.postgresql.api.execute(query, [role]).fetchone()[0]

    def _read_grants(self, role, granted):
        query = "select pg_has_role(%s, %s, 'member')"
        return self.postgresql.api.execute(query, [role, granted]).fetchone()[0]


@contextmanager
def prompting(engineer, line):
    """Run an apply up to its prompt. Yield a function that answers yes, and returns the result."""
    client = kl(engineer.terraform)
    log = engineer.folder / "prompt.log"
    with (
        log.open("wb") as output,
        subprocess.Popen(
            [*client.program, *line.split()],
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=subprocess.STDOUT,
            cwd=engineer.folder,
            env=client.environment(),
        ) as process,
    ):

        def approve():
            process.communicate(b"yes\n", timeout=120)
            return process.returncode, log.read_text()

        wait_for(lambda: "Enter a value" in log.read_text() or process.poll() is not None)
        yield approve


def _data_files(files):
    # The empty lines let git merge the edits of any two entries.
    return "".join(
        f"-- {name}.yaml --\n" + "\n".join(map(_line, entries, entries.values()))
        for name, entries in files.items()
    )


def _line(key, value):
    return f"{key}: {str(value).lower()}\n"
