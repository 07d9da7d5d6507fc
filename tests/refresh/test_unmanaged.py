"""Which listed objects are unmanaged, and what was not looked at."""

import pytest

from tests.support.clouds.listing import (
    ACCOUNT,
    LOGS,
    OTHER_ACCOUNT,
    REGION,
    Listing,
    found,
    let_time_pass,
    list_logs,
    log_group,
    names,
    remove_everything,
    run_listing,
)
from tests.support.states.documents import ENCRYPTED
from tests.support.states.findings import Team, aws

APP = log_group("app")
KEY = aws("aws_kms_key.a", arn=f"arn:aws:kms:{REGION}:{ACCOUNT}:key/a")


@pytest.fixture
def team(service):
    """A state that manages the log group app."""
    made = Team(service.backend())
    made.apply(APP)
    yield made
    remove_everything(service)


def gaps(service):
    return [row["message"] for row in service.call("unmanaged_gaps") if row["cause"] != "types"]


def arn(service_name, resource, region=REGION, account=ACCOUNT):
    return f"arn:aws:{service_name}:{region}:{account}:{resource}"


def test_only_what_no_state_has_is_stored(service, team):
    hidden = log_group("secret-name", label="hidden", marks=("id", "name", "arn"))
    Team(service.backend()).apply(hidden, log_group("b"))
    list_logs(team, "secret-name", "hand", "hand")
    assert service.rows("select name from kl_internal.unmatched_objects") == [("hand",)]
    assert gaps(service) == []


@pytest.mark.variant
def test_a_namesake_elsewhere_manages_nothing(service, team):
    team.apply(APP, log_group("a", account=OTHER_ACCOUNT), log_group("b", region="us-east-1"))
    Team(service.backend()).apply(aws(f"data.{LOGS}.c", name="c"))
    prefix = service.call("create_environment", workspace="default", name="namesakes")
    Team(service.backend(f"{prefix}/app")).apply(log_group("d"))
    list_logs(team, "a", "b", "c", "d", "/app")
    assert names(service) == ["/app", "a", "b", "c", "d"]


TABLE = arn("dynamodb", "table/t", "us-east-1")
OWNERS = {
    "synonym": (aws("aws_alb.a", arn=arn("elb", "lb/a")), "aws_lb", arn("elb", "lb/a")),
    "default": (aws("aws_default_security_group.a", id="sg-1"), "aws_security_group", "sg-1"),
    "spot": (aws("aws_spot_instance_request.a", spot_instance_id="i-1"), "aws_instance", "i-1"),
    "external key": (aws("aws_kms_external_key.a", id="k"), "aws_kms_key", "k"),
    "namespace": (
        aws("aws_service_discovery_private_dns_namespace.a", hosted_zone="Z1"),
        "aws_route53_zone",
        "Z1",
    ),
    "old queue": (
        aws("aws_sqs_queue.a", id=f"https://{REGION}.queue.amazonaws.com/{ACCOUNT}/jobs"),
        "aws_sqs_queue",
        f"https://sqs.{REGION}.amazonaws.com/{ACCOUNT}/jobs",
    ),
    "shared subnet": (
        aws(
            "aws_subnet.a", id="subnet-1", arn=arn("ec2", "subnet/subnet-1", account=OTHER_ACCOUNT)
        ),
        "aws_subnet",
        "subnet-1",
    ),
    "replica block": (
        aws("aws_dynamodb_table.a", name="t", arn=TABLE, replica=[{"region_name": REGION}]),
        "aws_dynamodb_table",
        "t",
    ),
    "replica resource": (
        aws("aws_dynamodb_table_replica.a", arn=arn("dynamodb", "table/t")),
        "aws_dynamodb_table",
        "t",
    ),
    "replica of a secret": (
        aws(
            "aws_secretsmanager_secret.a",
            arn=arn("secretsmanager", "secret:s-AbC", "us-east-1"),
            replica=[{"region": REGION}],
        ),
        "aws_secretsmanager_secret",
        arn("secretsmanager", "secret:s-AbC"),
    ),
}


@pytest.mark.variant
@pytest.mark.parametrize("case", OWNERS)
def test_each_way_to_manage_an_object(service, team, case):
    owner, type_, id_ = OWNERS[case]
    team.apply(APP, owner)
    region = "global" if type_ == "aws_route53_zone" else REGION
    listed = found(type_, id_, (f"{id_}2", "other"), region=region)
    run_listing(team.backend, found(LOGS, "app"), listed)
    assert names(service) == ["other"]


def test_an_import_shows_at_once_and_a_destroy_adds_nothing(service, team):
    team.apply(APP, log_group("old"))
    list_logs(team, "old", "hand", "stays")
    adopter = Team(service.backend())
    adopter.apply(log_group("hand"))
    assert names(service) == ["stays"]

    team.apply(APP)
    adopter.apply()
    assert names(service) == ["stays"]
    service.call("delete_state", state=adopter.backend.name)
    assert names(service) == ["stays"]

    # A list that fails must not bring back what the view had subtracted.
    run_listing(team.backend, {"region": REGION, "type": LOGS})
    assert names(service) == ["stays"]
    list_logs(team, "hand", "stays")
    assert names(service) == ["hand", "stays"]


@pytest.mark.variant
def test_a_destroy_during_the_listing_adds_nothing(service, team):
    team.apply(APP, log_group("leaving"))
    listing = Listing(team.backend).begin()
    team.apply(APP)
    listing.record(found(LOGS, "app", "leaving"))
    assert names(service) == []


@pytest.mark.variant
def test_the_objects_of_a_deleted_state_are_unmanaged_until_it_returns(service, team):
    other = Team(service.backend())
    other.apply(log_group("theirs"))
    list_logs(team, "theirs")
    service.call("delete_state", state=other.backend.name)
    list_logs(team, "theirs")
    assert names(service) == ["theirs"]
    service.call("undelete_state", state=other.backend.name)
    assert names(service) == []


@pytest.mark.parametrize(
    ("result", "problem"),
    [
        ({"region": REGION, "type": LOGS}, "failed"),
        ({"region": REGION, "type": LOGS, "problem": "cut"}, "cut"),
    ],
)
def test_a_doubtful_list_removes_no_row_and_is_named(service, team, result, problem):
    list_logs(team, "hand")
    run_listing(team.backend, result)
    assert names(service) == ["hand"]
    (gap,) = gaps(service)
    assert gap.startswith(f"{LOGS} in {ACCOUNT} {REGION}: ")
    assert problem in gap

    list_logs(team)
    assert (names(service), gaps(service)) == ([], [])


@pytest.mark.variant
def test_a_bucket_is_a_witness_although_it_names_no_account(service, team):
    Team(service.backend()).apply(log_group("b"), aws("aws_s3_bucket.b", bucket="b", region=REGION))
    run_listing(team.backend, found("aws_s3_bucket", "b", "hand"))
    list_logs(team)
    assert service.rows("select type, problem from kl.listings where problem is not null") == [
        ("aws_s3_bucket", "incomplete")
    ]
    assert names(service) == ["hand"]


@pytest.mark.variant
def test_a_rule_for_a_whole_type_skips_its_list(service, team):
    run_listing(team.backend, {"region": REGION, "type": "aws_msk_cluster"})
    service.call("ignore_unmanaged", type="aws_msk_*", name="test-*", reason="tests")
    assert len(gaps(service)) == 1
    service.call("ignore_unmanaged", type="aws_msk_*", reason="denied")
    assert gaps(service) == []
    assert service.call("count_unmanaged")[0]["problems"] == 0
    assert "ignore rules skip aws_msk_cluster" in service.call("unmanaged_gaps")[0]["message"]

    listing = Listing(team.backend).begin()
    assert len(listing.claims) == 28
    listing.record()
    assert not listing.is_needed()
    service.call("remove_unmanaged_rule", type="aws_msk_*")
    assert "never listed" in gaps(service)[0]


@pytest.mark.variant
def test_what_the_provider_leaves_out_is_no_witness(service, team):
    default = aws("aws_vpc.default", id="vpc-1", arn=arn("ec2", "vpc/vpc-1"))
    team.apply(APP, default, aws("aws_ebs_volume.a", id="vol-1", arn=arn("ec2", "volume/vol-1")))
    list_logs(team)
    assert gaps(service) == []


@pytest.mark.variant
def test_an_object_that_is_newer_than_the_list_is_no_witness(service, team):
    listing = Listing(team.backend).begin()
    team.apply(APP, KEY)
    listing.record(found(LOGS, "app"))
    assert gaps(service) == []


@pytest.mark.variant
def test_an_object_that_a_refresh_has_missed_is_no_witness(service, team):
    team.apply(KEY)
    (number,) = team.call("required_providers")[0]["objects"]
    assert team.refresh(gone=["aws_kms_key.a"], doubtful=[number]) == {"aws_kms_key.a": "deleted"}
    assert service.rows("select count(*) from kl.inventory") == [(1,)]
    run_listing(team.backend)
    assert gaps(service) == []


@pytest.mark.variant
def test_what_a_state_had_before_its_encryption_is_no_witness(service, team):
    sealed = Team(service.backend())
    sealed.apply(KEY)
    sealed.backend.post(ENCRYPTED.replace(b'"serial":3', b'"serial":2000')).raise_for_status()
    list_logs(team)
    assert [row["cause"] for row in service.call("unmanaged_gaps")] == ["encrypted", "types"]


@pytest.mark.variant
def test_a_provider_that_cannot_start_fails_the_lists_of_its_account(service, team):
    list_logs(team, "hand")
    broken = Listing(team.backend)
    broken.fail()
    assert names(service) == ["hand"]
    assert [gap.partition(";")[0] for gap in gaps(service)] == [
        f"{ACCOUNT} {REGION}, global: the last list failed"
    ]

    Listing(team.backend, run_id=broken.run_id).begin().record(found(LOGS, "app"))
    broken.fail()
    assert gaps(service) == []


@pytest.mark.variant
def test_objects_that_name_no_place_are_in_that_of_their_provider(service, team):
    archive = Team(service.backend("archive"))
    archive.apply(log_group("a", account=OTHER_ACCOUNT, marks=("id", "name", "arn")))
    list_logs(team)
    assert gaps(service)[0].startswith("archive: never listed")

    assert Listing(archive.backend, OTHER_ACCOUNT).begin([]).claims == []  # as with provider 4
    assert gaps(service)[0].startswith(f"{OTHER_ACCOUNT} {REGION}, global: never listed")
    run_listing(archive.backend, found(LOGS, "a"), account=OTHER_ACCOUNT)
    assert gaps(service) == []


@pytest.mark.variant
@pytest.mark.usefixtures("team")
def test_a_doubtful_refresh_does_not_place_its_objects(service):
    archive = Team(service.backend())
    archive.apply(aws("aws_s3_bucket.b", bucket="b", region=REGION))
    with pytest.raises(AssertionError, match="in which no state has an object"):
        Listing(archive.backend, OTHER_ACCOUNT).begin(is_confirmed=False)
    assert Listing(archive.backend, OTHER_ACCOUNT).begin().claims


@pytest.mark.variant
def test_a_partners_account_is_no_gap(service, team):
    theirs = arn("ec2", "transit-gateway-attachment/a", account=OTHER_ACCOUNT)
    team.apply(APP, aws("aws_ec2_transit_gateway_vpc_attachment.a", arn=theirs))
    list_logs(team)
    assert gaps(service) == []


@pytest.mark.variant
def test_a_run_for_another_account_forgets_nothing(service, team):
    other = Team(service.backend())
    other.apply(log_group("b", account=OTHER_ACCOUNT))
    running = Listing(team.backend).begin(regions=["us-east-1"])
    run_listing(other.backend, found(LOGS, "b"), account=OTHER_ACCOUNT)
    failed = {"region": "us-east-1", "type": "aws_vpc"}
    running.record(found(LOGS, "app"), found(LOGS, "east", region="us-east-1"), failed)
    run_listing(other.backend, found(LOGS, "b"), account=OTHER_ACCOUNT)
    assert names(service) == ["east"]
    assert gaps(service)[0].startswith(f"aws_vpc in {ACCOUNT} us-east-1: the last list failed")


@pytest.mark.variant
def test_a_run_lists_each_place_once(service, team):
    other = Team(service.backend())
    other.apply(log_group("west", region="us-west-2"), log_group("b", account=OTHER_ACCOUNT))
    old = Listing(team.backend).begin([LOGS, "aws_ssm_parameter"])
    assert [(claim["region"], claim["type"]) for claim in old.claims] == [
        (REGION, LOGS),
        ("us-west-2", LOGS),
    ]

    new = Listing(team.backend, run_id=old.run_id)
    assert new.is_needed()
    claims = new.begin().claims
    assert {claim["region"] for claim in claims} == {REGION, "us-west-2", "global"}
    assert len({claim["type"] for claim in claims} - {LOGS}) == 28
    assert LOGS not in {claim["type"] for claim in claims}
    assert not new.is_needed()
    assert new.begin().claims == []
    assert Listing(team.backend).is_needed()


@pytest.mark.variant
def test_the_next_provider_takes_over_from_a_narrow_role(service, team):
    narrow = Listing(team.backend).begin()
    denied = [claim for claim in narrow.claims if claim["type"] != "aws_route53_zone"]
    narrow.record(*denied)

    wide = Listing(team.backend, run_id=narrow.run_id)
    assert wide.is_needed()
    assert wide.begin().claims == denied
    wide.record(found(LOGS, "app", "hand"), {"region": REGION, "type": "aws_msk_cluster"})
    assert names(service) == ["hand"]
    assert not wide.is_needed()


@pytest.mark.variant
def test_a_later_run_overtakes_an_earlier_one(service, team):
    earlier = Listing(team.backend).begin()
    assert "still running, or was stopped" in gaps(service)[0]
    list_logs(team, "new")
    earlier.record(found(LOGS, "app", "old"))
    assert names(service) == ["new"]


def test_credentials_of_another_account_list_nothing(team):
    with pytest.raises(AssertionError, match="in which no state has an object"):
        Listing(team.backend, OTHER_ACCOUNT).begin()


def test_what_was_not_looked_at_is_named(service, team):
    (gap,) = gaps(service)
    assert gap.startswith(f"{ACCOUNT} {REGION}, global: never listed; run kl refresh -unmanaged")
    assert gap.endswith("hashicorp/aws 6.46 or later")
    team.apply(APP, aws("aws_db_instance.a"), log_group("b", account=OTHER_ACCOUNT))
    service.backend("sealed").post(ENCRYPTED).raise_for_status()
    list_logs(team)
    assert [row["message"].partition(";")[0] for row in service.call("unmanaged_gaps")] == [
        f"{OTHER_ACCOUNT} {REGION}, global: never listed",
        "sealed: encrypted, so its objects may count as unmanaged",
        f"only 29 types of AWS can be listed, and only in {REGION}",
    ]
    last = service.call("unmanaged_gaps")[-1]["message"]
    assert "1 of 2 managed types have no list: aws_db_instance;" in last
    assert last.endswith("aws_sqs_queue silently skip what the role may not read")


@pytest.mark.variant
def test_a_region_without_managed_objects_is_forgotten(service, team):
    typo = Listing(team.backend).begin([LOGS], ["eu-wset-1", "us-east-1"])
    typo.record(
        found(LOGS, "app"),
        found(LOGS, "east", region="us-east-1"),
        {"region": "eu-wset-1", "type": LOGS},
    )
    list_logs(team, "hand")
    assert (names(service), gaps(service)) == (["east", "hand"], [])
    Listing(team.backend).fail()
    list_logs(team, "hand")
    assert gaps(service) == []

    let_time_pass(service, "9 days")
    (gap,) = gaps(service)
    assert gap.startswith(f"{ACCOUNT} {REGION}, global, us-east-1: the last list is outdated")
    list_logs(team, "hand")
    assert (names(service), gaps(service)) == (["hand"], [])
