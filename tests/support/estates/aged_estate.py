"""An estate that has been in use for months or years, built in seconds.

The first team does its work through the server, one day after the other, and its rows then get the
dates of those days. SQL copies these rows for the other teams, with other names and IDs. A copy
keeps the digests of the original, so only the states of the first team may be written or verified.

A team has two states of 30 objects: a network of AWS objects, and an application that reads it.
Its history has everything that piles up: refreshes, apply runs, ended findings, events, cached
results, temporary slices, sign-ins and deleted states.
"""

import copy
import hashlib
import uuid
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

from psycopg.types.json import Jsonb

from tests.support.estates.measuring import settle
from tests.support.servers.clusters import Connection
from tests.support.servers.service import Server
from tests.support.states.documents import (
    instance,
    lock_info,
    output,
    remote_state,
    resource,
    state,
)
from tests.support.states.findings import aws, port

# It is part of each name and ID of the first team. A copy has another number at its end.
TEAM: Final = "feed0000"
NETWORK: Final = f"{TEAM}/network"
APP: Final = f"{TEAM}/app"
VPC: Final = "aws_vpc.main"
VPC_ID: Final = f"vpc-0{TEAM}00000000"
AUTHOR: Final = f"ci@{TEAM}"
STATES_PER_TEAM: Final = 2

_OBJECTS: Final = 30
_APPLIES_PER_PREVIEW: Final = 4
_ISSUER: Final = "https://issuer.example.com"
# The order of the IDs is part of the planner's statistics. Random ones would decide between two
# plans of nearly the same cost, whose counts of rows differ.
_REPEATABLE_IDS: Final = """
    create sequence public.state_numbers;
    grant usage on sequence public.state_numbers to kl_owner;
    alter table kl_internal.states
        alter id set default md5(nextval('public.state_numbers')::text)::uuid
"""


@dataclass(frozen=True)
class Estate:
    """The size and the age of an estate."""

    states: int
    days: int
    # Each state is applied this often. The network drifts once between two applies.
    days_per_apply: int
    refreshes_per_day: int = 1


def build(server: Server, estate: Estate) -> None:
    """Fill an empty database. The present is the same at any age, with one open finding."""
    team, calendar = Team(server), _Calendar()
    server.superuser.execute(_REPEATABLE_IDS)
    server.rows(
        "select kl.create_rule('ci', %(issuer)s, 'kilolock', %(claims)s, '{state:read}')",
        issuer=_ISSUER,
        claims=Jsonb({"sub": AUTHOR}),
    )
    for days_ago in range(estate.days, 0, -1):
        calendar.begin(days_ago)
        if days_ago % estate.days_per_apply == 0 or days_ago == estate.days:
            team.release()
        for _ in range(estate.refreshes_per_day):
            team.refresh(APP)
            team.refresh(NETWORK)
        if days_ago % estate.days_per_apply == 1:
            team.find_drift()
    calendar.backdate(server.superuser)

    team.release()  # this also deletes what has expired
    team.refresh(APP)
    team.find_drift()
    settle(server.superuser)
    _copy_team(server.superuser, estate.states // STATES_PER_TEAM - 1)
    server.superuser.execute("vacuum analyze")


def configuration(server: Server) -> str:
    """Return the resource blocks that agree with the application's state."""
    return "".join(
        f'resource "terraform_data" "{block["name"]}" {{\n'
        f'  input = "{block["instances"][0]["attributes"]["input"]["value"]}"\n}}\n'
        for block in server.backend(APP).get().json()["resources"]
        if block["mode"] == "managed"
    )


class Team:
    """Sends the requests of Terraform and kl, without running them."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._releases = 0
        self._documents = {NETWORK: _network(), APP: _application()}

    def release(self) -> None:
        """Sign in, and apply one edit to each state. That also undoes the drift."""
        self._releases += 1
        self._sign_in()

        # The first block of the application has the ID of the VPC, which must stay.
        edited = 1 + self._releases % (_OBJECTS - 1)
        tags = {"team": TEAM, "release": str(self._releases)}
        self._edit(NETWORK, edited, tags=tags, tags_all=tags)
        self._edit(APP, edited, **_values(f"release {self._releases}"))

        if self._releases % _APPLIES_PER_PREVIEW == 0:
            preview = self._server.backend(f"{TEAM}/preview-{self._releases}")
            queue = aws("aws_sqs_queue.jobs", id=f"{TEAM}-preview-{self._releases}")
            preview.post(state(1, queue)).raise_for_status()
            preview.post(state(2)).raise_for_status()
            preview.delete().raise_for_status()

    def refresh(self, name: str, *changed: dict) -> None:
        """Refresh a state, and find other values in the resource blocks `changed`."""
        run_id = self._server.call("begin_refresh", state=name)["run_id"]
        self._server.call(
            "commit_refresh", state=name, run_id=run_id, resources=changed, gone=[], upgraded=[],
            checked=_OBJECTS,
        )  # fmt: skip

    def find_drift(self) -> None:
        """Find a tag that somebody has added to the VPC."""
        vpc = copy.deepcopy(self._documents[NETWORK]["resources"][0])
        vpc["instances"][0]["attributes"]["tags"]["owner"] = "console"
        self.refresh(NETWORK, vpc)

    def _sign_in(self) -> None:
        """Do what a server with `--auth database` does once it has verified an identity token."""
        claims, conn = {"iss": _ISSUER, "aud": "kilolock", "sub": AUTHOR}, self._server.kl_server
        with conn.transaction():
            conn.execute("set local kl.auth = 'database'")
            conn.execute("select kl.exchange_token('ci', %s)", [Jsonb(claims)])

    def _edit(self, name: str, number: int, **attributes: object) -> None:
        document = self._documents[name]
        block = document["resources"][number]
        block["instances"][0]["attributes"] |= attributes
        document["serial"] += 2  # a refresh may have taken one
        address = f"{block['type']}.{block['name']}"
        commit = hashlib.sha256(f"{name} {self._releases}".encode()).hexdigest()[:40]
        self._apply(name, address, commit)
        self._plan(name, address, commit)

    def _apply(self, name: str, address: str, commit: str) -> None:
        backend, run = self._server.backend(name), {"state": name, "apply_id": str(uuid.uuid4())}
        self._server.call(
            "begin_scoped_apply", **run, lane="full-trunk-fallback", slice="", actor=AUTHOR,
            who=AUTHOR, blocks=[address], objects=[{"address": address}], git_commit=commit,
            source={"branch": "main", "uncommitted": []},
        )  # fmt: skip
        lock = lock_info(str(uuid.uuid4()), Who=AUTHOR)
        backend.lock(lock).raise_for_status()
        backend.post(self._documents[name], lock["ID"]).raise_for_status()
        backend.unlock(lock).raise_for_status()
        self._server.call("finish_scoped_apply", **run, status="committed")

    def _plan(self, name: str, address: str, commit: str) -> None:
        """Leave behind what a scoped plan does, and the slice of one that was killed."""
        call = self._server.call
        [(version_no,)] = self._server.rows(
            "select version_no from kl_internal.states where name = %(name)s", name=name
        )
        planned = {"state": name, "version_no": version_no}
        call("create_slice", state=name, slice=f"plan-{commit}", writes=[address], permanent=False)
        receipt = {"address": "output.id", "digest": commit, "reads": ["output.id "]}
        call("record_receipts", **planned, receipts=[receipt | {"has_drift": False}])
        call("record_readings", **planned, readings=[{"text": commit, "addresses": [address]}])
        call(
            "record_clean_plans", states=[name], slices=[""], version_nos=[version_no],
            git_commit=commit,
        )  # fmt: skip


def _network() -> dict:
    def block(address: str, own_id: str, **attributes: object) -> dict:
        arn = f"arn:aws:ec2:eu-west-1:123456789012:object/{own_id}"
        tags = {"tags": {"team": TEAM}, "tags_all": {"team": TEAM}}
        return aws(address, id=own_id, arn=arn, **tags, **attributes)

    blocks = [block(VPC, VPC_ID, cidr_block="10.0.0.0/16")]
    for no in range(1, _OBJECTS):
        address, own_id = f"aws_security_group.g{no}", f"sg-0{TEAM}{no:08}"
        blocks.append(block(address, own_id, vpc_id=VPC_ID, ingress=[port(no)]))
        blocks[-1]["instances"][0]["dependencies"] = [VPC]
    return state(0, *blocks, outputs={"id": output(VPC_ID)})


def _application() -> dict:
    blocks = [
        resource(f"r{no}", instance({"id": f"{TEAM}-r{no}"} | _values("new" if no else VPC_ID)))
        for no in range(_OBJECTS)
    ]
    return state(0, *blocks, remote_state(NETWORK))


def _values(text: str) -> dict:
    typed = {"value": text, "type": "string"}
    return {"input": typed, "output": typed, "triggers_replace": None}


_COLUMNS: Final = """
    select table_name::text, column_name::text, udt_name::text
    from information_schema.columns
    join information_schema.tables using (table_schema, table_name)
    where table_schema = 'kl_internal' and table_type = 'BASE TABLE' and is_generated = 'NEVER'
    order by table_name, ordinal_position
"""


def _tables(conn: Connection) -> dict[str, dict[str, str]]:
    """Return the type of each column, by table."""
    tables = {}
    for table, column, type_name in conn.execute(_COLUMNS):
        tables.setdefault(table, {})[column] = type_name
    return tables


class _Calendar:
    """Knows which day of the past each moment of the build stands for."""

    def __init__(self) -> None:
        self._starts: list[datetime] = []
        self._ages: list[timedelta] = []

    def begin(self, days_ago: int) -> None:
        self._starts.append(datetime.now(UTC))
        self._ages.append(timedelta(days=days_ago))

    def backdate(self, conn: Connection) -> None:
        days = {"starts": self._starts, "ages": self._ages}
        for table, columns in _tables(conn).items():
            for column in (name for name in columns if columns[name] == "timestamptz"):
                conn.execute(
                    f"update kl_internal.{table} set {column} = {column}"
                    f" - (%(ages)s::interval[])[width_bucket({column}, %(starts)s)]"
                    f" where {column} between (%(starts)s)[1] and now()",
                    days,
                )
        conn.execute("update kl_internal.tokens set expires_at = created_at + interval '4 hours'")


# The first refresh builds these again. They hold digests of IDs, which a copy would get wrong.
_NOT_COPIED: Final = ("claims", "claimed_versions")
_TIME_COLUMNS: Final = ("created_at", "started_at", "occurred_at", "found_at", "opened_no")
_NUMBERS_PER_TEAM: Final = 1_000_000


def _copy_team(conn: Connection, copies: int) -> None:
    """Insert the rows in the order of time, so that a state's history is scattered as in life."""
    with conn.transaction():
        conn.execute("set local session_replication_role = replica")  # it skips foreign keys
        conn.execute("set local jit = off; set local work_mem = '128MB'")
        for table, columns in _tables(conn).items():
            if table == "states" or ("state_id" in columns and table not in _NOT_COPIED):
                values = ", ".join(_copied(name, type_name) for name, type_name in columns.items())
                order = [f"original.{name}" for name in _TIME_COLUMNS if name in columns]
                conn.execute(f"""
                    with team as materialized (
                        select no, 'feed' || lpad(to_hex(no), 4, '0') as name
                        from generate_series(1, {copies}) as no
                    )
                    insert into kl_internal.{table} ({", ".join(columns)}) overriding system value
                    select {values}
                    from kl_internal.{table} as original cross join team
                    order by {", ".join([*order, "team.no"])}
                """)


def _copied(column: str, type_name: str) -> str:
    """Return the expression that gives a column's value to another team."""
    value = f"original.{column}"
    is_id = column == "id" or column.endswith("_id")
    if type_name == "uuid" and is_id and column != "environment_id":
        # An event that concerns no state has the nil UUID.
        renamed = f"md5({value} || team.name)::uuid"
        return f"case when {value} = '{uuid.UUID(int=0)}' then {value} else {renamed} end"
    if type_name == "text" and column in ("run_id", "lock_id"):
        return f"md5({value} || team.name)::uuid::text"
    if type_name == "int8" and is_id:
        return f"{value} + team.no * {_NUMBERS_PER_TEAM}::bigint"
    if type_name in ("text", "_text", "json", "jsonb"):
        return f"replace({value}::text, '{TEAM}', team.name)::{type_name}"
    return value
