"""Record a release for tests/compatibility: python -m tests.support.project.record_release COMMIT

The release itself fills a database. Its dump and backup are saved with the documents, rows and JSON
that the release returned. This needs PostgreSQL 15, whose dumps all supported versions can load.
"""

import json
import lzma
import re
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path

import httpx

from pyengine.embedded import programs
from tests.support.project import releases
from tests.support.project.releases import RECORDS, ROOT
from tests.support.servers.clusters import running_cluster
from tests.support.servers.service import Server
from tests.support.states.documents import ENCRYPTED, encoded, instance, lock_info, resource, state

_CASES = ("01", "03", "05", "08", "11", "12", "13", "19")
_QUERIES = [
    *(
        f"table kl.{view}"
        for view in [
            "states",
            "state_versions",
            "version_tags",
            "state_locks",
            "events",
            "apply_runs",
            "refresh_runs",
            "outputs",
        ]
    ),
    "select * from kl.list_tokens()",
    "select * from kl.list_environments()",
    "select * from kl.provider_configs('widgets')",
    "select login, environment_id from kl_internal.analyst_environments",
    "select id, name, created_at, deleted_at from kl_internal.states",
    "select address, attributes from kl.resource_history where state_name in ('prod', 'widgets')",
]
_PLUGINS = "--provider-search-path plugins"
# Each line runs with JSON output.
_COMMANDS = f"""
    kl list
    kl status prod
    kl status locked
    kl status widgets
    kl history prod
    kl diff prod -from v1 -to v3
    kl state show -state prod terraform_data.a --version v1
    kl state history -state prod terraform_data.a
    kl graph -state prod
    kl graph -state prod terraform_data.a --dependents
    kl tag list prod
    kl tag set -state prod other v2
    kl tag unset -state prod other
    kl query 'select 1 as one'
    kl verify prod
    kl drift widgets
    kl drift accept -state widgets widget_thing.w --reason known
    kl state push state.json -state new
    kl state pull new
    kl state mv -state new terraform_data.a terraform_data.b
    kl state rm -state new terraform_data.b
    kl rollback -state new terraform_data.a --to v1
    kl delete new --yes
    kl unlock locked
    kl provider list widgets
    kl provider get -state widgets acme/widget
    kl provider verify widgets {_PLUGINS}
    kl refresh widgets {_PLUGINS}
    kl provider remove -state widgets acme/widget
    kl provider configure -state widgets acme/widget --from-json config.json {_PLUGINS}
    kld token create other --permission state:read
    kld token list
    kld workspace list
    kld environment list
    kl list -deleted
    kl undelete new
    kl state list -state prod
    kl output -state prod
    kl slice create -state new -name part terraform_data.a
    kl slice list new
    kl slice delete -state new part
    kl prune new -keep 1d
"""


def main(commit, directory):
    (directory / "source").mkdir()
    release = releases.Checkout(commit, directory / "source")
    releases.write_inputs(directory)
    with running_cluster(15) as cluster, cluster.empty_database() as database:
        run = partial(
            release.run,
            cwd=directory,
            KL_DATABASE_URL=database.conninfo("postgres"),
            KL_QUERY_URL=database.conninfo("kl_query"),
            KL_ACTOR="admin@cli",
        )
        run("kld migrate")
        with (
            release.serving(database) as url,
            httpx.Client(base_url=url, timeout=60) as client,
            database.connect("postgres") as conn,
        ):
            server = Server(url, database, client, conn, conn)
            record = _fill(server, run)
            record["rows"] = {query: releases.rows(conn, query) for query in _QUERIES}
            _save_database(release, commit, database)
            lines = [f"{line.strip()} --json" for line in _COMMANDS.strip().splitlines()]
            record["commands"] = [(line, json.loads(run(line))) for line in lines]
    text = json.dumps(record, indent=1).encode()
    (RECORDS / f"{commit}.json.xz").write_bytes(lzma.compress(text))


def _prod(serial, schema_version=0, **sizes):
    """Return a document with the resources a to f. A size of None leaves one out."""
    marks = [[{"type": "get_attr", "value": "password"}]]
    resources = [
        resource(
            name,
            instance(
                {"id": name, "size": size, "password": "walnut-1"},
                sensitive_attributes=marks,
                schema_version=schema_version if name == "f" else 0,
                **({"dependencies": ["terraform_data.a"]} if name == "b" else {}),
            ),
        )
        for name, size in (dict.fromkeys("abcdef", 1) | sizes).items()
        if size is not None
    ]
    outputs = {"key": {"value": "walnut-3", "type": "string", "sensitive": True}}
    return encoded(state(serial, *resources, outputs=outputs))


def _fill(server, run):
    """Create a little of everything. Return the documents, a token and protocol responses."""

    def push(name, body, source="import"):
        path = f"/v1/states/{name}?source={source}"
        headers = {"Kilolock-Actor": f"{source}@ci"}
        server.client.post(path, content=body, headers=headers).raise_for_status()

    # Drift of a stays open, b is accepted, c is deleted, d is reverted by an apply, e is left
    # alone by that apply, and f only gets a new schema version.
    prod, lock = server.backend("prod"), lock_info("11111111-0000-4000-8000-000000000001")
    push("prod", _prod(1))
    push("prod", _prod(2, d=2, e=2), "refresh")
    prod.lock(lock).raise_for_status()
    prod.post(_prod(3, e=2), lock["ID"]).raise_for_status()
    prod.unlock(lock).raise_for_status()
    push("prod", _prod(4, 1, a=2, b=2, c=None, e=2, f="1"), "refresh")
    run("kl drift accept -state prod terraform_data.b --reason resized")
    run("kl tag set -state prod good v3")

    # Only the provider's schema marks these values as sensitive.
    values = {"id": "w", "size": "S", "password": "walnut-4", "login": [{"password": "walnut-5"}]}
    provider = 'provider["registry.terraform.io/acme/widget"]'
    widget = resource("w", instance(values), type="widget_thing", provider=provider)
    push("widgets", encoded(state(1, widget)))
    run(f"kl provider configure -state widgets acme/widget --from-json config.json {_PLUGINS}")
    for _ in range(2):  # the second version has the content of the first
        run(f"kl refresh widgets {_PLUGINS}")

    for body in (_prod(1), ENCRYPTED, _prod(4, a=3), ENCRYPTED.replace(b":3,", b":5,")):
        push("encrypted", body)
    for number in _CASES:
        push(f"case-{number}", next(ROOT.glob(f"tests/cases/{number}-*/state.json")).read_bytes())
    run("kld workspace create team")
    environment = run("kld environment create team staging").strip()
    push(f"{environment}/prod", _prod(9))
    server.rows("select kl.limit_analyst('kl_secrets', array[%(name)s])", name=environment)
    create = "kld token create --permission state:read"
    token = run(f"{create} reader --environment {environment}").strip()
    run(f"{create} revoked --state-prefix case/ --expires '90 days'")
    run("kld token revoke revoked")
    push("locked", _prod(1))
    for name in ("locked", "unwritten"):
        server.backend(name).lock(lock_info("held")).raise_for_status()
    protocol = releases.protocol_responses(server.backend("native"))

    push("reused", _prod(7))
    deleted = server.backend("reused").get().text
    server.backend("reused").delete().raise_for_status()
    push("reused", _prod(1, a=5))

    documents = []
    for name, number in server.rows(
        "select s.state, v.version_no from kl.states as s join kl.state_versions as v"
        " using (state_id) order by 1, 2"
    ):
        path = f"/v1/states/{name}?version=v{number}"
        response = server.client.get(path).raise_for_status()
        documents.append((name, number, response.text))
    return {"documents": documents, "deleted": deleted, "token": token, "protocol": protocol}


def _save_database(release, commit, database):
    pg_dump, conninfo = str(programs.installed("pg_dump")[15]), database.conninfo("postgres")
    dump = subprocess.run([pg_dump, conninfo], check=True, stdout=subprocess.PIPE).stdout
    dump = re.sub(rb"(?m)^\\(un)?restrict .*\n", b"", dump)  # older psql lacks these commands
    (RECORDS / f"{commit}.sql.xz").write_bytes(lzma.compress(dump))
    kld = release.python(
        "from server.commands.backup import programs;"  # its own path differs between releases
        f" programs.find_client = lambda *_, **__: {pg_dump!r};"
        " from server.commands import main; main()"
    )
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "backup")
        subprocess.run([*kld, "backup", "--database-url", conninfo, file], check=True)
        (RECORDS / f"{commit}.backup.xz").write_bytes(lzma.compress(file.read_bytes()))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        main(sys.argv[1], Path(name))
