"""The policies in sql/policies, on a plan of the real AWS provider."""

import json
from dataclasses import replace

import pytest

from pyengine.install import tree
from tests.support.estates import aws_plans
from tests.support.modules.terraform import Terraform, programs
from tests.support.processes.forking import KL
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, resource

pytestmark = pytest.mark.slow

POLICIES = sorted((tree.directory() / "policies").glob("*.sql"))
NAMED_TYPES = (
    "cloudwatch_event_rule",
    "cloudwatch_log_group",
    "iam_role",
    "sns_topic",
    "sqs_queue",
)
TAKEN = {f'aws_{kind}.new["taken"]' for kind in NAMED_TYPES}
UNREADABLE = "cannot read a changed rule, which may be public: it has a sensitive or unknown value"
BLOCK = "aws_s3_bucket_public_access_block"
LOGS_A, LOGS_B = 'aws_s3_bucket.logs["a"]', 'aws_s3_bucket.logs["b"]'


class Estate:
    """A server with the applied state as `platform`, and that state's plan."""

    def __init__(self, server, terraform):
        self.server = server
        self.state, self.plan = aws_plans.make_state_and_plan(terraform)
        self.kl = replace(terraform, program=(KL,), variables={"KL_STATE_URL": server.url})
        server.backend("platform").post(self.state).raise_for_status()

    def check(self, *plans):
        """Return the result of each policy."""
        done = self.kl.attempt("check", "-json", *(f"-policy={path}" for path in POLICIES), *plans)
        assert done.exit_code in (0, 3), done
        return {policy["name"]: policy for policy in json.loads(done.out)["policies"]}

    def check_plan(self, state, plan):
        self.kl.write(json.dumps(plan), "plan.json")
        return self.check(f"{state}=plan.json")

    def check_creations(self, state, account=None):
        """Check the new objects in another state, which has an object in any `account`."""
        if account:
            groups = [
                each for each in self.state["resources"] if each["type"] == "aws_security_group"
            ]
            text = json.dumps(self.state | {"resources": groups})
            document = json.loads(text.replace(aws_plans.ACCOUNT, account))
            self.server.backend(state).post(document).raise_for_status()
        changes = self.plan["resource_changes"]
        creations = [each for each in changes if each["change"]["actions"] == ["create"]]
        plan = self.plan | {"resource_changes": creations, "resource_drift": []}
        del plan["prior_state"]
        return self.check_plan(state, plan)

    def check_only(self, state, *prefixes):
        """Check, in another state, the changes whose addresses start with one of the prefixes."""
        changes = self.plan["resource_changes"]
        selected = [each for each in changes if each["address"].startswith(prefixes)]
        plan = self.plan | {"resource_changes": selected, "resource_drift": []}
        del plan["prior_state"]
        return self.check_plan(state, plan)

    def store(self, state, *resources):
        document = self.state | {"resources": resources}
        self.server.backend(state).post(document).raise_for_status()


@pytest.fixture(scope="module")
def estate(newest_cluster, tmp_path_factory):
    if "terraform" not in programs():
        pytest.skip("terraform is not on PATH")
    terraform = Terraform(tmp_path_factory.mktemp("policies"), programs()["terraform"])
    with newest_cluster.clone() as database, running_server(database) as server:
        yield Estate(server, terraform)


@pytest.fixture(scope="module")
def results(estate):
    return estate.check_plan("platform", estate.plan)


def violations(result, state="platform"):
    rows = result["violations"]
    return {(row["address"], row["message"]) for row in rows if row["state_name"] == state}


def addresses(result, state="platform"):
    return {address for address, _ in violations(result, state)}


@pytest.mark.costly
def test_overlapping_ranges(results):
    inside, secondary = 'aws_vpc.new["inside"]', "aws_vpc_ipv4_cidr_block_association.new"
    found = violations(results["overlapping_vpcs"])
    stops = {row for row in found if row[1].startswith("cannot read cidr_block")}
    assert {address for address, _ in stops} == {"aws_vpc.masked", 'aws_vpc.new["unknown"]'}
    assert found - stops == {
        (inside, "10.0.1.0/24 overlaps 10.0.0.0/16 of aws_vpc.main in platform"),
        (secondary, "10.0.2.0/24 overlaps 10.0.0.0/16 of aws_vpc.main in platform"),
        ("aws_vpc.main", f"10.0.0.0/16 overlaps 10.0.1.0/24 of {inside} in platform"),
        ("aws_vpc.main", f"10.0.0.0/16 overlaps 10.0.2.0/24 of {secondary} in platform"),
    }


def test_a_name_is_taken_in_the_same_account(estate):
    result = estate.check_creations("app", aws_plans.ACCOUNT)["taken_names"]
    assert addresses(result, "app") == TAKEN
    assert addresses(result, "platform") == {f"aws_{kind}.main" for kind in NAMED_TYPES}


def test_a_name_is_free_in_another_account(estate):
    assert estate.check_creations("staging", "222222222222")["taken_names"]["violations"] == []


def test_the_account_of_a_new_state_is_unknown(estate):
    messages = dict(violations(estate.check_creations("new")["taken_names"], "new"))
    assert messages.keys() == TAKEN
    assert messages['aws_sqs_queue.new["taken"]'] == (
        "aws_sqs_queue.main in platform also has the name jobs,"
        " and this object's account is unknown"
    )


def test_public_ingress(results):
    assert violations(results["public_ingress"]) == {
        ('aws_security_group.new["public"]', "tcp ports 22-22 are open to 0.0.0.0/0"),
        ('aws_security_group_rule.new["ingress"]', "all ports are open to ::/0"),
        (
            'aws_vpc_security_group_ingress_rule.new["range"]',
            "tcp ports 80-443 are open to 0.0.0.0/0",
        ),
        ("aws_security_group.masked", UNREADABLE),
        ("aws_security_group.unknown_blocks", UNREADABLE),
        ("aws_security_group.unknown_list", UNREADABLE),
        ("aws_security_group.public_beside_unknown", UNREADABLE),
        ('aws_security_group.new["unknown"]', UNREADABLE),
        ('aws_security_group.office["edited"]', UNREADABLE),
        ("aws_vpc_security_group_ingress_rule.masked", UNREADABLE),
        ('aws_vpc_security_group_ingress_rule.new["unknown"]', UNREADABLE),
    }


def test_a_group_without_rules_leaves_nothing_unchecked(results):
    unchecked = {value["address"] for value in results["public_ingress"]["unchecked"]}
    assert "aws_security_group.without_rules" not in unchecked
    assert "aws_security_group.unknown_list" in unchecked


def test_required_tags(results):
    assert violations(results["required_tags"]) == {
        ('aws_s3_bucket.new["none"]', "the tag environment is missing"),
        ('aws_s3_bucket.new["none"]', "the tag owner is missing"),
        ('aws_s3_bucket.new["partial"]', "the tag environment is missing"),
        ('aws_s3_bucket.new["empty_value"]', "the tag environment is missing"),
    }


def test_an_empty_tag_leaves_nothing_unchecked(results):
    unchecked = {value["address"] for value in results["required_tags"]["unchecked"]}
    assert [address for address in unchecked if "empty" in address] == []


def test_destroyed_databases(results):
    assert violations(results["destroyed_databases"]) == {
        ('aws_db_instance.main["destroyed"]', "the plan destroys this database"),
        ('aws_db_instance.main["replaced"]', "the plan replaces this database"),
    }


@pytest.mark.parametrize(
    ("blocks", "reported"),
    [
        pytest.param(["by_id"], set(), id="one for each"),
        pytest.param([], {LOGS_A, LOGS_B}, id="none"),
        pytest.param(["by_name"], {LOGS_B}, id="a known name is matched"),
        pytest.param(['by_id["a"]'], {LOGS_A, LOGS_B}, id="an unknown ID is only counted"),
        pytest.param(["twice"], set(), id="limit: two for one bucket"),
    ],
)
def test_each_new_bucket_needs_a_block(estate, blocks, reported):
    found = estate.check_only("logs", LOGS_A, LOGS_B, *(f"{BLOCK}.{name}" for name in blocks))
    assert found["bucket_access_blocks"]["error"] is None
    assert addresses(found["bucket_access_blocks"], "logs") == reported


def test_a_stored_bucket_needs_a_block_with_its_name_in_any_state(estate):
    def stored(kind, name, **more):
        return resource(name, instance({"id": f"id-{name}", "bucket": name}, **more), type=kind)

    marks = [[{"type": "get_attr", "value": "bucket"}]]
    masked = stored("aws_s3_bucket", "masked", sensitive_attributes=marks)
    estate.store("files", stored("aws_s3_bucket", "bare"), stored("aws_s3_bucket", "safe"), masked)
    estate.store("security", stored(BLOCK, "safe"))
    assert violations(estate.check()["bucket_access_blocks"], "files") == {
        ("aws_s3_bucket.bare", "the bucket has no public access block")
    }


def test_an_exception_holds_in_its_state_until_it_expires(estate, results):
    demo, expired, other = (
        f'aws_db_instance.public["{key}"]' for key in ("demo", "import", "other")
    )
    assert addresses(results["expiring_exceptions"]) == {demo, expired, other}
    result = estate.check_only("example", "aws_db_instance.public")["expiring_exceptions"]
    assert addresses(result, "example") == {expired, other}

    # Once the objects exist, only an audit reports the expired exception.
    public = (instance({"publicly_accessible": True}, index_key=key) for key in ("demo", "import"))
    estate.store("example", resource("public", *public, type="aws_db_instance"))
    result = estate.check_only("example", other)["expiring_exceptions"]
    assert addresses(result, "example") == {other}
    assert addresses(estate.check()["expiring_exceptions"], "example") == {expired}


def test_an_audit_lists_the_violations_that_the_plan_only_keeps(estate):
    audit = estate.check()
    assert addresses(audit["public_ingress"]) == {"aws_security_group.improved"}
    for _, message in violations(audit["public_ingress"]):
        assert message.endswith("stored copy of its rules, as of its last refresh")
    assert "aws_cloudwatch_log_group.improved" in addresses(audit["required_tags"])


@pytest.mark.parametrize(
    "name", ["overlapping_vpcs", "taken_names", "public_ingress", "required_tags"]
)
def test_masked_and_unknown_values_are_named(results, name):
    assert {value["reason"] for value in results[name]["unchecked"]} == {"masked", "unknown"}


@pytest.mark.parametrize("secret", [aws_plans.SECRET_NAME, aws_plans.SECRET_RANGE])
def test_no_result_has_a_secret(results, secret):
    assert secret not in json.dumps(results)
