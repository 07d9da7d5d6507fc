"""What findings and their owners cost, in CPU time with PostgreSQL, beside the baseline."""

import resource as usage
import statistics
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import boto3
import httpx
import psutil
import pytest

from pyengine.provider.discovery import SearchPath
from tests.bench.baseline import MOST_SLOWDOWN
from tests.bench.table import SizeTable, Table
from tests.provider_stub.install import install_program
from tests.support import releases
from tests.support.cloud import find_mirror, running_cloud
from tests.support.clusters import Database, running_cluster
from tests.support.company import cloud_variables
from tests.support.costs import postmaster
from tests.support.documents import encoded, instance, resource, state
from tests.support.findings import ANYWHERE, AWS, Team, aws, port
from tests.support.live_cloud import PROVIDER
from tests.support.measuring import cpu_milliseconds, settle, sizes
from tests.support.service import running_server
from tests.support.terraform import Terraform, environment, programs

pytestmark = pytest.mark.bench

_PORTS = range(1, 10)
_ROUNDS = 3
# Two refreshes of one release can differ by more than the limit between releases.
_ROUNDS_BESIDE_BASELINE = 7
_LIMITS = {
    "refresh / baseline": 1.05,
    "refresh with ten unchanged findings / without": 1.15,
    "refresh beside 20,000 / 2,000 rules": 1.1,
    "upload / baseline": MOST_SLOWDOWN,
}
_BLOCKS = """
resource "aws_security_group" "a" { count = %d }
resource "aws_vpc_security_group_ingress_rule" "a" {
  count             = %d
  security_group_id = aws_security_group.a[floor(count.index / 9)].id
  ip_protocol       = "tcp"
}
"""


@dataclass
class Release:
    """A server of one release, and its kl."""

    kl: tuple[str, ...]
    url: str
    database: Database
    postmaster: psutil.Process

    def upload(self, name, document):
        """Return the CPU seconds of the upload."""
        body = encoded(document)
        with self.database.connect("postgres") as conn:
            before = _cpu_seconds(self.postmaster)
            httpx.post(f"{self.url}/v1/states/{name}", content=body, timeout=600).raise_for_status()
            settle(conn)
            return _cpu_seconds(self.postmaster) - before

    def forget_drift(self, name):
        """Replace a state by a new one with the same document."""
        address = f"{self.url}/v1/states/{name}"
        document = httpx.get(address, timeout=600).raise_for_status().json()
        httpx.delete(address, timeout=600).raise_for_status()
        self.upload(name, document)

    def refresh(self, terraform):
        """Return the CPU seconds of a refresh in the root module."""
        env = environment(**terraform.variables)
        before = _cpu_seconds(self.postmaster)
        subprocess.run(
            [*self.kl, "refresh"], cwd=terraform.folder, env=env, check=True, capture_output=True
        )
        return _cpu_seconds(self.postmaster) - before


def test_findings(tmp_path):
    mirror = find_mirror()
    if mirror is None:
        pytest.skip("this machine has no AWS provider; set KL_TEST_PROVIDER_MIRROR")
    # Behind a script, the plugin need not be hashed, which would hide all other costs.
    plugin = SearchPath.from_environment([mirror]).find("hashicorp/aws").executable
    install_program(tmp_path / "plugins", [str(plugin)], source="hashicorp/aws")
    table = SizeTable("CPU seconds", _LIMITS)
    for size in sizes(300, larger=[3_000]):
        with running_cloud() as cloud, _releases(tmp_path / f"old-{size}") as (old, new):
            table.add(size, _measure(old, new, cloud, tmp_path / str(size), size))
    table.show()


def _measure(old, new, cloud, directory, size):
    document, roots = _create_groups(cloud, size // 10), {}
    for name, release in (("old", old), ("new", new)):
        release.upload("app", document)
        release.upload("few", _rules("few", 2_000))
        roots[name] = _root_module(directory / name, release, cloud, size // 10)
        release.refresh(roots[name])  # it stores all attributes, and the schema
        release.forget_drift("app")
        release.refresh(roots[name])
    with new.database.connect("postgres") as conn:
        assert conn.execute("select summary from kl.list_findings()").fetchall() == []
    pairs = [
        (old.refresh(roots["old"]), new.refresh(roots["new"]))
        for _ in range(_ROUNDS_BESIDE_BASELINE)
    ]
    few = statistics.median(now for _, now in pairs)

    with_findings = _refresh_with_findings(new, roots["new"], cloud, document)

    uploads = [
        (old.upload(f"many{no}", rules), new.upload(f"many{no}", rules))
        for no in range(9)
        for rules in [_rules(f"many{no}", 2_000)]
    ]
    first = new.refresh(roots["new"])
    many = statistics.median(new.refresh(roots["new"]) for _ in range(_ROUNDS))
    return {
        "refresh": few,
        "refresh / baseline": statistics.median(now / earlier for earlier, now in pairs),
        "refresh that plans ten findings / without": with_findings[0] / few,
        "refresh with ten unchanged findings / without": statistics.median(with_findings[1:]) / few,
        "refresh beside 20,000 / 2,000 rules": many / few,
        "the first refresh after 18,000 new rules": first,
        "upload / baseline": statistics.median(now / earlier for earlier, now in uploads),
    }


def _refresh_with_findings(release, root, cloud, document):
    """Tag ten groups for a while. Return the CPU seconds of each refresh meanwhile."""
    groups = [group["attributes"]["id"] for group in document["resources"][0]["instances"][:10]]
    tagged = {"Resources": groups, "Tags": [{"Key": "owner", "Value": "finance"}]}
    _ec2(cloud).create_tags(**tagged)
    seconds = [release.refresh(root) for _ in range(1 + _ROUNDS)]
    with release.database.connect("postgres") as conn:
        problems = conn.execute("select plan_problem from kl.list_findings()").fetchall()
    assert problems == [(None,)] * len(groups)
    _ec2(cloud).delete_tags(**tagged)
    release.refresh(root)
    return seconds


def test_many_findings_of_one_object():
    shapes = {
        "rules": lambda count: {"ingress": [port(no) for no in range(count)]},
        "tags": lambda count: {"tags": {f"key{no}": "value" for no in range(count)}},
    }
    table = Table()
    with running_cluster() as cluster, cluster.clone() as database, running_server(database) as own:
        for name, attributes in shapes.items():
            teams = [Team(own.backend()), Team(own.backend())]
            for team, count in zip(teams, (50, 500), strict=True):
                team.apply(aws("aws_security_group.web", **attributes(0)))
                team.refresh(aws("aws_security_group.web", **attributes(count)))
                assert len(team.findings()) == count
            for function in ("list_findings", "list_drift"):
                growth = _growth_of_listing(database, function, teams)
                table.ratio(f"{function}: 500 / 50 {name}", growth, 12)
    table.show()


def _growth_of_listing(database, function, teams):
    """List the two states in turns, so that a change of the machine's speed affects both."""
    queries = [f"select * from kl.{function}('{team.backend.name}')" for team in teams]
    with database.connect("postgres") as conn:
        turns = [[cpu_milliseconds(conn, query) for query in queries] for _ in range(3 * _ROUNDS)]
    return statistics.median(many / few for few, many in turns)


@contextmanager
def _releases(directory):
    directory.mkdir()
    checkout = releases.Checkout(releases.LATEST, directory)
    with running_cluster() as cluster, cluster.empty_database() as empty, cluster.clone() as own:
        checkout.run("kld migrate", directory, KL_DATABASE_URL=empty.conninfo("postgres"))
        with checkout.serving(empty) as url, running_server(own) as server:
            shared = postmaster(server.superuser)
            kl = (sys.executable, "-c", "from cli.main import main; main()")
            yield Release(checkout.kl, url, empty, shared), Release(kl, server.url, own, shared)


def _cpu_seconds(postgresql):
    """Return the CPU time of kl with its providers, of the servers, and of PostgreSQL."""
    ended = usage.getrusage(usage.RUSAGE_CHILDREN)
    seconds = ended.ru_utime + ended.ru_stime
    # PostgreSQL is a daemon, and so no descendant of this process.
    daemons = [postgresql, *postgresql.children(recursive=True)]
    for process in psutil.Process().children(recursive=True) + daemons:
        try:
            if "serial_moto" not in " ".join(process.cmdline()):
                seconds += sum(process.cpu_times()[:4])
        except psutil.NoSuchProcess:
            continue
    return seconds


def _ec2(cloud):
    keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
    return boto3.client("ec2", "eu-west-1", endpoint_url=cloud, **keys)


def _create_groups(cloud, groups):
    """Create security groups with nine rules each, and return a state that has them."""
    ec2 = _ec2(cloud)
    permissions = [
        {"IpProtocol": "tcp", "FromPort": no, "ToPort": no, "IpRanges": [{"CidrIp": ANYWHERE}]}
        for no in _PORTS
    ]
    parents, rules = [], []
    for number in range(groups):
        group = ec2.create_security_group(GroupName=f"g{number}", Description="g")["GroupId"]
        ec2.revoke_security_group_egress(
            GroupId=group, IpPermissions=[{"IpProtocol": "-1", "IpRanges": [{"CidrIp": ANYWHERE}]}]
        )
        parents.append(instance({"id": group}, index_key=number, schema_version=1))
        for permission in permissions:  # moto returns only the last rule of a request
            created = ec2.authorize_security_group_ingress(
                GroupId=group, IpPermissions=[permission]
            )
            (rule,) = created["SecurityGroupRules"]
            rules.append(instance({"id": rule["SecurityGroupRuleId"]}, index_key=len(rules)))
    return state(
        1,
        resource("a", *parents, type="aws_security_group", provider=AWS),
        resource("a", *rules, type="aws_vpc_security_group_ingress_rule", provider=AWS),
    )


def _rules(name, number):
    """Return a state whose rules belong to other groups."""
    rules = [
        instance(
            {
                "id": f"sgr-{name}-{no}",
                "security_group_id": f"sg-{name}-{no // 10}",
                "ip_protocol": "tcp",
                "from_port": no,
                "to_port": no,
                "cidr_ipv4": ANYWHERE,
            },
            index_key=no,
        )
        for no in range(number)
    ]
    return state(1, resource("a", *rules, type="aws_vpc_security_group_ingress_rule", provider=AWS))


def _root_module(directory: Path, release, cloud, groups):
    terraform = Terraform(directory, next(iter(programs().values())))
    terraform.point_at(f"{release.url}/v1/states/app")
    terraform.find_providers_in(directory.parents[1] / "plugins")
    terraform.variables.update(cloud_variables(cloud))
    terraform.write(PROVIDER + _BLOCKS % (groups, groups * len(_PORTS)))
    terraform("init")
    return terraform
