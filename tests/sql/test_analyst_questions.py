"""The usual questions of analysts, compared with what the uploaded documents say."""

import json
from collections import Counter
from datetime import timedelta
from itertools import pairwise
from typing import NamedTuple

import pytest

from tests.support.estates.dated_estate import NOW, STRANGER, DatedState, upload, versions
from tests.support.estates.measuring import settle
from tests.support.estates.questions import HALF_A_YEAR_AGO, NETWORK, QUESTIONS, SERVER_ID
from tests.support.servers.service import running_server
from tests.support.states.documents import Json

pytestmark = pytest.mark.slow

STATES = [DatedState(no, services=2) for no in range(10)]


class Object(NamedTuple):
    state: DatedState
    address: str
    type: str
    attributes: Json
    is_deposed: bool


def objects_of(dated, version, mode="managed"):
    for block in json.loads(version.body)["resources"]:
        if block["mode"] == mode:
            keyword = "data" if mode == "data" else None
            parts = (block.get("module"), keyword, block["type"], block["name"])
            address = ".".join(filter(None, parts))
            for each in block["instances"]:
                yield Object(dated, address, block["type"], each["attributes"], "deposed" in each)


class Documents:
    """The answers, without any SQL."""

    def __init__(self):
        self.history = {dated: list(versions(dated)) for dated in STATES if not dated.is_encrypted}
        self.latest = {
            dated: history[-1] for dated, history in self.history.items() if not dated.is_deleted
        }

    def current(self, kind=None, mode="managed"):
        return [
            each
            for dated, version in self.latest.items()
            for each in objects_of(dated, version, mode)
            if kind in (None, each.type)
        ]

    def matching(self, kind, condition):
        return names(each for each in self.current(kind) if condition(each.attributes))

    def at(self, moment):
        for dated, history in self.history.items():
            if earlier := [version for version in history if version.written_at <= moment]:
                yield from objects_of(dated, earlier[-1])

    def changes_since(self, moment):
        """Yield each edited or removed object, its new attributes, and the author."""
        for dated, history in self.history.items():
            for before, after in pairwise(history):
                if after.written_at <= moment:
                    continue
                new = {
                    each.address: each.attributes
                    for each in objects_of(dated, after)
                    if not each.is_deposed
                }
                for old in objects_of(dated, before):
                    if old.attributes != new.get(old.address):
                        yield old, new.get(old.address), after.author

    def counts(self):
        objects = self.current()
        return {
            "count by type": tally(each.type for each in objects),
            "count by account": tally(each.state.account for each in objects),
            "count by region": tally(
                "global" if "_iam_" in each.type else each.state.region for each in objects
            ),
            "count by tag": tally(
                each.attributes.get("tags_all", {}).get("team") for each in objects
            ),
        }

    def audits(self):
        return {
            "without a tag": self.matching(
                None, lambda each: "tags_all" in each and "team" not in each["tags_all"]
            ),
            "servers of one size": self.matching(
                "aws_instance", lambda server: server["instance_type"] == "m7g.xlarge"
            ),
            "policies that allow everything": self.matching(
                "aws_iam_policy", lambda policy: '"Action": "*"' in policy["policy"]
            ),
            "roles that trust a stranger": self.matching(
                "aws_iam_role", lambda role: STRANGER in role["assume_role_policy"]
            ),
            "public SSH": self.matching(
                "aws_security_group", lambda group: "0.0.0.0/0" in str(group["ingress"])
            ),
            "owner of an ID": self.matching(None, lambda each: each["id"] == SERVER_ID),
        }

    def relations(self):
        server_of = {
            each.attributes["volume_id"]: each.attributes["instance_id"]
            for each in self.current("aws_volume_attachment")
        }
        versioned = {
            each.attributes["bucket"]
            for each in self.current("aws_s3_bucket_versioning")
            if each.attributes["versioning_configuration"] == [{"status": "Enabled"}]
        }
        volumes = [each.attributes for each in self.current("aws_ebs_volume")]
        vpc_id = NETWORK.cloud_id("vpc", "main")
        return {
            "servers with unencrypted volumes": [
                (server_of[volume["id"]], volume["id"])
                for volume in volumes
                if not volume["encrypted"] and volume["id"] in server_of
            ],
            "buckets without versioning": self.matching(
                "aws_s3_bucket", lambda bucket: bucket["bucket"] not in versioned
            ),
            "unattached volumes": self.matching(
                "aws_ebs_volume", lambda volume: volume["id"] not in server_of
            ),
            "users of a VPC": {
                *self.matching(None, lambda each: each.get("vpc_id") == vpc_id),
                *names(self.current("aws_vpc", mode="data")),
            },
        }

    def states(self):
        documents = {dated.name: json.loads(each.body) for dated, each in self.latest.items()}
        return {
            "Terraform versions": tally(each["terraform_version"] for each in documents.values()),
            "failed checks": [(name,) for name, each in documents.items() if each["check_results"]],
            "no recent apply": [
                (dated.name,)
                for dated, version in self.latest.items()
                if version.written_at < HALF_A_YEAR_AGO
            ],
        }

    def past(self):
        this_week = list(self.changes_since(NOW - timedelta(days=7)))
        return {
            "count at a date": tally(each.type for each in self.at(HALF_A_YEAR_AGO)),
            "growth": tally(
                days for days in range(30, 721, 30) for _ in self.at(NOW - timedelta(days=days))
            ),
            "changed this week": [(old.state.name, old.address, who) for old, _, who in this_week],
            "removed this week": names(old for old, new, _ in this_week if new is None),
            "resized servers": [
                (old.state.name, old.address, old.attributes["instance_type"], new["instance_type"])
                for old, new, _ in self.changes_since(HALF_A_YEAR_AGO)
                if new and old.attributes.get("instance_type") != new.get("instance_type")
            ],
            "who ever had an ID": self.matching(None, lambda each: each["id"] == SERVER_ID),
        }


def names(objects):
    return [(each.state.name, each.address) for each in objects]


def tally(keys):
    return list(Counter(keys).items())


@pytest.fixture(scope="module")
def answers():
    known = Documents()
    return known.counts() | known.audits() | known.relations() | known.states() | known.past()


@pytest.fixture(scope="module")
def estate(newest_cluster):
    with newest_cluster.clone() as database:
        with running_server(database) as server:
            for dated in STATES:
                upload(server, dated)
        yield database


@pytest.fixture(scope="module", params=["as written", "empty cache", "filled cache"])
def analyst(request, estate):
    with estate.cluster.clone(estate) as database:
        with database.connect("postgres") as root:
            if request.param == "empty cache":
                root.execute("select kl.reset_cache(state) from kl.states")
            elif request.param == "filled cache":
                settle(root)
        with database.connect("kl_query") as conn:
            yield conn


@pytest.mark.parametrize("question", QUESTIONS)
def test_the_answer_is_that_of_the_documents(analyst, answers, question):
    assert answers[question], "an empty answer would prove nothing"
    assert Counter(analyst.execute(QUESTIONS[question])) == Counter(answers[question])
