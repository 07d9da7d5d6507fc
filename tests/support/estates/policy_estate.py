"""States and a plan in which each of the measured policies finds violations."""

from pyengine.install import tree
from tests.support.estates import many_states

# The plan has no bucket and no public database.
_UNMEASURED = ("bucket_access_blocks", "expiring_exceptions")
POLICIES = sorted(
    path for path in (tree.directory() / "policies").glob("*.sql") if path.stem not in _UNMEASURED
)
_PLANNED_TYPES = (
    "aws_vpc",
    "aws_sqs_queue",
    "aws_iam_role",
    "aws_security_group",
    "aws_db_instance",
)


def document(no):
    state = many_states.first_version(no)
    for resource in state["resources"]:
        if resource["mode"] == "managed":
            for instance in resource["instances"]:
                instance["attributes"] |= _arguments(no, resource["name"])
    return state


def plan():
    """Return a plan that destroys 20 databases, and creates 80 other objects."""
    changes = []
    for no in range(100):
        kind, values = _PLANNED_TYPES[no // 20], _arguments(no, f"r{no % 20}")
        if kind == "aws_db_instance":
            change = {"actions": ["delete"], "before": values, "after": None}
        else:
            unknown = {"id": True, "arn": True}
            change = {
                "actions": ["create"],
                "before": None,
                "after": values,
                "after_unknown": unknown,
            }
        changes.append(
            {
                "address": f"{kind}.p{no}",
                "mode": "managed",
                "type": kind,
                "name": f"p{no}",
                "provider_name": "registry.terraform.io/hashicorp/aws",
                "change": change | {"before_sensitive": {}, "after_sensitive": {}},
            }
        )
    header = {"format_version": "1.2", "terraform_version": "1.11.4", "planned_values": {}}
    return header | {"resource_changes": changes}


def _arguments(no, name):
    """Return what the policies read of an object. Every twentieth state has violations."""
    is_compliant = no % 20 != 0
    rule = {"protocol": "tcp", "from_port": 22, "to_port": 22, "ipv6_cidr_blocks": []}
    return {
        "name": name,  # each state has its own account, and they all use the same names
        "cidr_block": f"10.{no // 64}.{no % 64 * 4}.0/{22 + no % 3}",
        "ingress": [rule | {"cidr_blocks": ["10.0.0.0/8" if is_compliant else "0.0.0.0/0"]}],
        "tags_all": {"environment": "prod"} | ({"owner": "team"} if is_compliant else {}),
    }
