"""States of real AWS objects with three versions each, and what analysts ask about them."""

import json
import re
import uuid
from typing import Final

from pyengine.install import tree
from tests.support.estates import real_aws
from tests.support.servers.service import Server
from tests.support.states.documents import Json

FIRST: Final = "app/0"
_AWS: Final = "registry.terraform.io/hashicorp/aws"
_REGIONS: Final = ("eu-west-1", "eu-central-1", "us-east-1", "us-east-2")
_TEAMS: Final = ("platform", "payments", "search", "data", "mobile", "growth", "security")
_RANDOM_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|HSRUYNSZ\w+")


def _shipped(name: str) -> str:
    return (tree.directory() / "queries" / f"{name}.sql").read_text()


# A word such as VPC_ID stands for a value of `facts`.
ONE_STATE_QUERIES: Final = {
    "one state": f"select address, account, region from inventory where state_name = '{FIRST}'",
    "one ID": "select * from inventory where resource_id = 'VPC_ID'",
    "history of one ID": "select tags from inventory_history where resource_id = 'VPC_ID'",
    "references of one state": f"select * from resource_references where state_name = '{FIRST}'",
    "users of one VPC": "select address from resource_references where identifier = 'VPC_ID'",
    "blast radius": f"select address from blast_radius('{FIRST}', 'VPC_ADDRESS')",
}
ALL_STATES_QUERIES: Final = {
    "count by type": "select type, count(*) from inventory group by 1",
    "count by account and region": _shipped("inventory_by_account_and_region"),
    "count by tag": _shipped("inventory_by_tag"),
    "one tag": "select state_name, address from inventory where tags ->> 'Owner' = 'data'",
    "a missing tag": "select state_name, address from inventory where not tags ? 'Owner'",
    "all regions": "select distinct region from inventory",
    "the first rows": "select * from inventory limit 100",
    "an attribute": "select address from inventory where properties ->> 'vpc_id' = 'VPC_ID'",
    "an attribute of one type": """
        select address, account from inventory
        where type = 'aws_cloudwatch_log_group' and properties ->> 'kms_key_id' is null
    """,
    "recently changed": "select address from inventory where changed_at > 'AFTER_SECOND'",
    "public ingress": _shipped("public_ingress"),
    "unencrypted buckets": _shipped("unencrypted_buckets"),
    "dependency hubs": _shipped("dependency_hubs"),
    "a typed view": "select * from types.aws_s3_bucket",
    "a filter on a typed view": """
        select name, account, region from types.aws_sqs_queue where kms_master_key_id is null
    """,
    "a join of typed views": """
        select security.id, security.account, vpc.cidr_block, vpc.region
        from types.aws_security_group as security
        join types.aws_vpc as vpc on vpc.id = security.vpc_id
    """,
    "a join within accounts": """
        select role.name, attached.policy_arn from types.aws_iam_role as role
        join types.aws_iam_role_policy_attachment as attached
            on attached.account = role.account and attached.role = role.name
    """,
    "unused security groups": """
        select state_id, address from inventory where type = 'aws_security_group'
        except select used_state_id, used_address from resource_references
    """,
    "duplicates": "select * from duplicate_resources",
    "the latest changes": "select address from resource_changes order by created_at desc limit 20",
    "who changed a tag": """
        select state_name, address, actor, changes from resource_changes
        where created_at > 'AFTER_FIRST' and changes @> '[{"path": "tags_all.release"}]'
    """,
    "busiest resources": _shipped("busiest_resources"),
    "past count by type": "select type, count(*) from inventory_at('AFTER_FIRST') group by 1",
    "past count by tag": """
        select tags ->> 'Owner', count(*) from inventory_at('AFTER_FIRST') group by 1
    """,
}
TYPED_VIEWS: Final = sorted(set(re.findall(r"types\.\w+", "".join(ALL_STATES_QUERIES.values()))))


def document(no: int, objects: int) -> Json:
    """Return the first version of a state, with its own account, region, team and IDs."""

    def own_id(match: re.Match[str]) -> str:
        made = uuid.uuid5(uuid.NAMESPACE_OID, f"{no} {match[0]}")
        return str(made) if "-" in match[0] else f"Z{made.hex[:19].upper()}"

    text = _RANDOM_ID.sub(own_id, json.dumps(real_aws.document(objects, f"app{no}")))
    text = text.replace("123456789012", str(210_000_000_000 + no))
    text = text.replace("eu-west-1", _REGIONS[no % len(_REGIONS)])
    text = text.replace('"Owner": "platform"', f'"Owner": "{_TEAMS[no % len(_TEAMS)]}"')
    return json.loads(text)


def retag(document: Json, every: int) -> None:
    """Make the next version, in which one of so many tagged objects has a new tag."""
    document["serial"] += 1
    objects = [each["attributes"] for block in document["resources"] for each in block["instances"]]
    for attributes in [each for each in objects if each.get("tags_all")][::every]:
        attributes["tags_all"] |= {"release": f"r{document['serial']}"}


def build(server: Server, sizes: list[int]) -> dict[str, str]:
    """Upload a state of each size. Return the facts for `with_facts`. FIRST needs a VPC."""
    documents = [document(no, objects) for no, objects in enumerate(sizes)]
    facts = {}
    for moment, every in (("AFTER_FIRST", 5), ("AFTER_SECOND", 50), ("AFTER_THIRD", 1)):
        for no, each in enumerate(documents):
            server.backend(f"app/{no}").post(each).raise_for_status()
            retag(each, every)
        [(facts[moment],)] = server.rows("select now()::text")
    [(facts["VPC_ID"], facts["VPC_ADDRESS"])] = server.rows(
        "select resource_id, address from resources"
        " where state_name = %(name)s and type = 'aws_vpc' order by address limit 1",
        name=FIRST,
    )
    return facts


def with_facts(text: str, facts: dict[str, str]) -> str:
    """Return a query or a path with the values of `facts` in place of their names."""
    return re.sub("|".join(facts), lambda name: facts[name[0]], text)


def cache_schema(server: Server, release: str) -> None:
    """Store a release of the AWS provider, which marks an attribute of buckets as sensitive."""
    schemas = {
        name: {"block": {"attributes": [{"name": "id"}]}}
        for (name,) in server.rows("select distinct type from kl_internal.blocks where type <> ''")
    }
    schemas["aws_s3_bucket"]["block"]["attributes"].append({"name": release, "sensitive": True})
    server.call("cache_provider_schema", source=_AWS, hash=release, provider={}, resources=schemas)
