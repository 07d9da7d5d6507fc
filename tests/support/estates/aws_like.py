"""States whose objects resemble those of the AWS provider, and refer to each other."""

import json

from tests.support.states.documents import instance, resource, state

MARK = "90909"  # is in every identifier, so that a copy can replace it


def cloud_id(no, index):
    return f"subnet-{MARK}a{no:05}a{index:05}"


def document(no, objects=100):
    """Return a state of objects of 1 kB. Each uses the first of them, and one of state 0."""
    resources = []
    for index in range(objects):
        own = cloud_id(no, index)
        tags = {"Name": f"service-{no}-{index}", "team": "payments", "stage": "prod"}
        arn = f"arn:aws:ec2:eu-west-1:1111111{MARK}:subnet"
        statement = {"Effect": "Allow", "Resource": f"{arn}/{cloud_id(no, 0)}"}
        attributes = {
            "id": own,
            "arn": f"{arn}/{own}",
            "ami": "ami-1",
            "subnet_id": cloud_id(0, (no + index) % 100),
            "tags": tags,
            "tags_all": tags,
            "ingress": [{"cidr_blocks": ["10.0.0.0/8"], "ipv6_cidr_blocks": [], "from_port": 443}],
            "policy": json.dumps([statement] * 2),
            **{f"optional_setting_{k}": (False, "", [], None)[k % 4] for k in range(14)},
        }
        resources.append(resource(f"r{index}", instance(attributes), type="aws_subnet"))
    return state(1, *resources)
