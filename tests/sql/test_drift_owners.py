"""The elements of a shared argument are judged by their owners, in any state."""

import json
from functools import partial
from uuid import uuid4

import pytest

from tests.support.states.findings import ANYWHERE, Team, aws, port

SSH = f"ingress + tcp 22 {ANYWHERE}"
ADMIN = "arn:aws:iam::aws:policy/AdministratorAccess"
GROUPS = "/subscriptions/1/resourceGroups/main/providers/Microsoft.Network"


@pytest.fixture
def team(backend):
    return Team(backend)


@pytest.fixture
def key():
    """An ID that no other test's objects claim."""
    return f"sg-{uuid4().hex[:8]}"


def group(key, *ingress, **more):
    return aws("aws_security_group.web", id=key, ingress=list(ingress), egress=[], **more)


def rule(key, number, **more):
    fields = {"ip_protocol": "tcp", "from_port": number, "to_port": number, "cidr_ipv4": ANYWHERE}
    address = f"aws_vpc_security_group_ingress_rule.p{number}"
    return aws(address, security_group_id=key, **fields | more)


def test_a_rule_that_an_apply_has_stored_is_found_and_outlasts_applies(team, key):
    team.apply(group(key), rule(key, 443))
    assert team.refresh(group(key, port(443))) == {"aws_security_group.web": "computed"}
    team.apply(group(key, port(22), port(443)), rule(key, 443))
    team.refresh()
    assert team.findings() == [SSH]
    assert team.news() == [SSH]
    (row,) = team.call("list_findings")
    assert row["is_older"]
    assert row["is_hidden_from_plan"]

    team.apply(group(key, port(22), port(443)), rule(key, 80))
    team.refresh(group(key, port(22), port(80)))
    assert team.findings() == [SSH]
    assert team.news() == []
    assert team.refresh(group(key, port(80))) == {"aws_security_group.web": "settled"}
    assert team.findings() == []


def policy(principal):
    actions = [f"secretsmanager:Action{number}" for number in range(12)]
    return json.dumps(
        {"Statement": [{"Effect": "Allow", "Action": actions, "Principal": principal}]}
    )


def secret(key, text="", **more):
    return aws("aws_secretsmanager_secret.db", id=key, policy=text, **more)


@pytest.mark.variant
def test_a_policy_that_an_apply_has_stored_is_found_until_it_has_an_owner(team, key):
    team.apply(secret(key))
    team.refresh()
    team.apply(secret(key, policy("*")))
    team.refresh()
    (summary,) = team.findings()
    assert summary.startswith("policy + [{")
    assert summary.endswith('...], "Effect": "Allow", "Principal": "*"}]')
    assert team.news() == ["policy"]

    owner = aws("aws_secretsmanager_secret_policy.db", secret_arn=key, policy=policy("*"))
    team.apply(secret(key, policy("*")), owner)
    team.refresh()
    assert team.findings() == []


@pytest.mark.variant
@pytest.mark.parametrize("in_root", [True, False])
def test_an_accepted_policy_stays_accepted_after_an_apply(team, key, in_root):
    team.apply(secret(key))
    team.refresh(secret(key, policy("partner")), in_root=in_root)
    team.call("accept_drift", addresses=["aws_secretsmanager_secret.db"], reason="agreed")
    team.apply(secret(key, policy("partner"), note="edited"))
    team.refresh()
    assert team.findings() == []
    team.refresh(secret(key, policy("*"), note="edited"))
    assert team.news() == ["policy"]


@pytest.mark.variant
@pytest.mark.parametrize("planned", ["partner", "*"])
def test_a_block_that_sets_the_policy_ends_its_finding(team, key, planned):
    team.apply(secret(key, policy("*")))
    team.refresh()
    team.blocks["aws_secretsmanager_secret.db"] = ["policy"]
    team.apply(secret(key, policy(planned)), aws("x_thing.other"))
    team.refresh()
    team.sort(lambda start: start)
    assert bool(team.findings()) == (planned == "*")
    team.sort(lambda _: {"policy": policy(planned)})
    assert team.findings() == []


@pytest.mark.variant
def test_a_policy_that_is_set_empty_or_a_default_needs_no_owner(team, key):
    team.blocks["aws_sqs_queue.set"] = ["policy"]
    team.apply(
        secret(key, "{}"),
        aws("aws_sqs_queue.set", policy=policy("*")),
        aws("aws_sns_topic.default", policy=policy("*")),
    )
    team.refresh()
    assert team.findings() == []


@pytest.mark.variant
@pytest.mark.parametrize(
    ("type_", "argument"),
    [("aws_sqs_queue", "policy"), ("aws_opensearch_domain", "access_policies")],
)
def test_an_unchanged_policy_is_found_among_empty_ones(team, key, type_, argument):
    team.apply(
        aws(f"{type_}.absent"),
        aws(f"{type_}.empty", **{argument: ""}),
        aws(f"{type_}.open", id=key, marks=[argument], **{argument: policy("*")}),
    )
    assert team.refresh() == {f"{type_}.open": "changed"}


@pytest.mark.variant
def test_an_emptied_policy_is_a_finding_until_it_returns(team, key):
    team.blocks["aws_secretsmanager_secret.db"] = ["policy"]
    team.apply(secret(key, policy("partner")))
    team.refresh(secret(key))
    team.refresh()
    assert team.news() == ["policy"]
    team.refresh(secret(key, policy("partner")))
    assert team.findings() == []


@pytest.mark.variant
def test_a_line_says_what_a_numbered_rule_allows(team, key):
    entry = {"rule_no": 1, "action": "allow", "cidr_block": ANYWHERE, "ipv6_cidr_block": ""}
    team.apply(aws("aws_network_acl.a", id=key, ingress=[]))
    team.refresh(aws("aws_network_acl.a", id=key, ingress=[entry]))
    assert team.findings() == [
        'ingress + 1 {"action": "allow", "rule_no": 1, "cidr_block": "0.0.0.0/0"}'
    ]
    assert team.news() == ["ingress + 1"]


@pytest.mark.variant
def test_a_first_refresh_only_counts_what_was_stored(team, key):
    team.apply(group(key, port(22)))
    team.refresh(in_root=False)
    assert team.findings() == []
    team.refresh(group(key, port(22), port(23)))
    assert team.news() == ["counted", f"ingress + tcp 23 {ANYWHERE}"]


@pytest.mark.variant
def test_a_masked_owner_in_another_state_counts_until_that_state_is_deleted(team, service, key):
    other = Team(service.backend())
    team.apply(group(key, port(22)))
    team.refresh()
    other.apply(rule(key, 22, marks=["cidr_ipv4", "security_group_id"]))
    team.refresh()
    assert team.findings() == []
    other.backend.delete().raise_for_status()
    team.refresh()
    assert team.findings() == [SSH]


@pytest.mark.slow
def test_an_owner_in_another_environment_does_not_count(team, service, key):
    workspace = uuid4().hex
    service.rows("select kl.create_workspace(%(name)s)", name=workspace)
    ((place,),) = service.rows("select kl.create_environment(%(name)s, 'own')", name=workspace)
    Team(service.backend(f"{place}/app")).apply(rule(key, 22))
    team.apply(group(key, port(22)))
    team.refresh()
    assert team.findings() == [SSH]


@pytest.mark.variant
@pytest.mark.parametrize(
    ("account", "findings"),
    [(None, []), ("111111111111", []), ("222222222222", [f"managed_policy_arns + {ADMIN}"])],
)
def test_a_name_counts_only_within_its_account(team, service, key, account, findings):
    beside = [aws("data.aws_caller_identity.own", account_id=account)] if account else []
    attachment = aws("aws_iam_role_policy_attachment.admin", role=key, policy_arn=ADMIN)
    Team(service.backend()).apply(attachment, *beside)
    arn = f"arn:aws:iam::111111111111:role/{key}"
    team.apply(aws("aws_iam_role.api", id=key, arn=arn, managed_policy_arns=[ADMIN]))
    team.refresh()
    assert team.findings() == findings


@pytest.mark.slow
@pytest.mark.parametrize("in_root", [True, False])
def test_what_a_removed_owner_takes_away_is_no_finding(team, key, in_root):
    def bucket(enabled):
        return aws("aws_s3_bucket.files", id=key, versioning=[{"enabled": enabled}])

    versioning = aws("aws_s3_bucket_versioning.files", bucket=key)
    team.apply(group(key, port(80)), rule(key, 80), bucket(enabled=True), versioning)
    team.refresh(in_root=in_root)
    team.apply(group(key, port(80)), bucket(enabled=True))
    team.refresh(group(key), bucket(enabled=False), in_root=in_root)
    assert team.findings() == []
    team.refresh(bucket(enabled=True), in_root=in_root)
    assert team.findings() == ["versioning[0].enabled false -> true"]


@pytest.mark.variant
def test_inline_rules_are_compared_one_by_one(team, key):
    team.blocks["aws_security_group.web"] = ["ingress"]
    inline = port(25), port(80), port(443)
    team.apply(group(key, *inline))
    team.refresh(group(key, port(22), port(80, description="web"), port(443, ANYWHERE, "::/0")))
    assert team.findings() == [
        SSH,
        "ingress + tcp 443 ::/0",
        f"ingress - tcp 25 {ANYWHERE}",
        f'ingress["tcp 80 {ANYWHERE}"].description "" -> "web"',
    ]
    assert len(team.call("list_drift")) == 1
    team.apply(group(key, *inline))
    assert team.findings() == []


@pytest.mark.slow
def test_a_plan_can_show_that_a_dynamic_block_is_empty(team, key):
    team.blocks["aws_security_group.web"] = ["ingress"]
    team.apply(group(key, port(22)))
    team.refresh(group(key, port(22), port(23)))
    team.apply(group(key, port(22), port(23)), aws("aws_vpc.other"))
    [wanted] = team.call("findings_to_plan")
    assert (wanted["address"], wanted["earlier"]) == ("aws_security_group.web", {"ingress": []})
    team.sort(lambda start: start | {"ingress": []})
    assert team.findings() == [SSH, f"ingress + tcp 23 {ANYWHERE}"]
    team.sort(lambda start: start | {"ingress": [port(23)]})
    assert team.findings() == [SSH]


@pytest.mark.variant
@pytest.mark.parametrize("attribute", ['ingress[description="k8s*"]', 'ingress["tcp 3*"]'])
def test_a_rule_ignores_only_the_elements_that_it_selects(team, key, attribute):
    team.apply(group(key))
    team.call("ignore_drift", address="*", attribute=attribute, reason="controller")
    team.refresh(group(key, port(22), port(30080, description="k8s.io/rule")))
    assert team.findings() == [SSH]
    assert team.news() == [SSH]


@pytest.mark.variant
def test_an_index_in_a_rule_means_any_element(team, key):
    team.blocks["aws_security_group.web"] = ["ingress"]
    team.apply(group(key, port(80), port(443)))
    team.call("ignore_drift", address="*", attribute="ingress[0].description", reason="audit")
    team.refresh(group(key, port(22), port(80), port(443, description="checked")))
    assert team.findings() == [SSH]


@pytest.mark.variant
@pytest.mark.parametrize(
    ("planned", "is_listed"),
    [({"gateway_id": "igw-1"}, False), ({"nat_gateway_id": "nat-1"}, True)],
)
def test_a_block_adopts_an_element_only_with_its_fields(team, key, planned, is_listed):
    address, target = "aws_route_table.main", {"cidr_block": "0.0.0.0/0"}
    drifted = aws(address, id=key, route=[target | {"gateway_id": "igw-1", "origin": "manual"}])
    team.blocks[address] = ["route"]
    team.apply(aws(address, id=key, route=[]))
    team.refresh(drifted)
    team.apply(drifted)
    team.sort(lambda start: start | {"route": [target | planned]})
    assert bool(team.findings()) == is_listed


@pytest.mark.variant
def test_a_refresh_that_reads_nothing_is_not_the_first(team, key):
    team.apply(group(key, port(22)))
    team.refresh(unread=["aws_security_group.web"])
    team.refresh()
    assert team.news() == ["counted"]


def test_a_masked_element_does_not_show_its_key(team, key):
    team.apply(group(key, marks=["ingress"]))
    team.refresh(group(key, port(22, "192.0.2.7/32"), marks=["ingress"]))
    assert team.findings() == ["ingress + (sensitive value)"]
    assert team.news() == ["ingress + (sensitive value)"]
    assert "192.0.2.7" not in str(team.call("list_drift"))


def _acl_entry(number):
    return {"rule_no": number, "action": "allow", "cidr_block": ANYWHERE}


def _grant(who, *permissions):
    return {"id": who, "uri": "", "permissions": list(permissions)}


# The type, its argument, the elements that are no finding, the element that is one with its key,
# and the owners. KEY stands for the object's ID.
SHAPES = [
    (
        "aws_security_group",
        "egress",
        [
            port(0, protocol="-1"),
            port(8, protocol="icmp", to_port=-1),
            port(1, cidr_blocks=[], self=True, security_groups=["sg-1"]),
        ],
        (port(53, protocol="udp", to_port=54), f"udp 53-54 {ANYWHERE}"),
        [
            ("aws_vpc_security_group_egress_rule", {"ip_protocol": "-1", "cidr_ipv4": ANYWHERE}),
            ("aws_security_group_rule", port(8, protocol="1", to_port=-1, type="egress")),
            ("aws_security_group_rule", port(53, protocol="udp", to_port=54, type="ingress")),
            *(
                (
                    "aws_vpc_security_group_egress_rule",
                    {
                        "ip_protocol": "6",
                        "from_port": 1,
                        "to_port": 1,
                        "referenced_security_group_id": source,
                    },
                )
                for source in ("KEY", "111111111111/sg-1")
            ),
        ],
        "security_group_id",
    ),
    (
        "aws_route_table",
        "route",
        [
            {"cidr_block": "10.0.0.0/16", "gateway_id": "local"},
            {"destination_prefix_list_id": "pl-1", "gateway_id": "vpce-1"},
            {"cidr_block": "", "ipv6_cidr_block": "::/0", "gateway_id": "igw-1"},
        ],
        ({"cidr_block": ANYWHERE, "gateway_id": "igw-1"}, ANYWHERE),
        [("aws_route", {"destination_ipv6_cidr_block": "::/0"})],
        "route_table_id",
    ),
    (
        "aws_network_acl",
        "ingress",
        [_acl_entry(100), _acl_entry(32767)],
        (_acl_entry(90), "90"),
        [
            ("aws_network_acl_rule", {"rule_number": 100, "egress": None}),
            ("aws_network_acl_rule", {"rule_number": 90, "egress": True}),
        ],
        "network_acl_id",
    ),
    (
        "aws_iam_role",
        "inline_policy",
        [{"name": "", "policy": ""}, {"name": "own", "policy": "{}"}],
        ({"name": "debug", "policy": "{}"}, "debug"),
        [("aws_iam_role_policy", {"name": "own"})],
        "role",
    ),
    (
        "aws_s3_bucket",
        "grant",
        [_grant("owner", "FULL_CONTROL")],
        (_grant("partner", "READ"), "partner"),
        [],
        "bucket",
    ),
    (
        "aws_autoscaling_group",
        "target_group_arns",
        ["arn:own"],
        ("arn:by-hand", "arn:by-hand"),
        [
            (
                "aws_autoscaling_traffic_source_attachment",
                {"traffic_source": [{"identifier": "arn:own"}]},
            )
        ],
        "autoscaling_group_name",
    ),
    (
        "azurerm_management_group",
        "subscription_ids",
        ["1"],
        ("2", "2"),
        [
            (
                "azurerm_management_group_subscription_association",
                {"subscription_id": "/subscriptions/1"},
            )
        ],
        "management_group_id",
    ),
    *(
        (
            type_,
            argument,
            [{"name": "own"}],
            ({"name": "by-hand"}, "by-hand"),
            [(owner, {"id": "UPPER/children/own", "name": "own"})],
            "unused",
        )
        for type_, argument, owner in [
            ("azurerm_network_security_group", "security_rule", "azurerm_network_security_rule"),
            ("azurerm_route_table", "route", "azurerm_route"),
            ("azurerm_virtual_network", "subnet", "azurerm_subnet"),
        ]
    ),
    (
        "azurerm_key_vault",
        "access_policy",
        [{"object_id": "app", "application_id": ""}],
        ({"object_id": "ann", "application_id": ""}, "ann"),
        [("azurerm_key_vault_access_policy", {"object_id": "app", "application_id": None})],
        "key_vault_id",
    ),
]


@pytest.mark.variant
@pytest.mark.parametrize("shape", SHAPES, ids=lambda shape: shape[0])
def test_only_the_element_without_an_owner_is_a_finding(team, key, shape):
    type_, argument, harmless, (element, name), owners, link = shape
    if type_.startswith("azurerm"):
        key = f"{GROUPS}/things/{key}"

    def filled(value):
        is_text = isinstance(value, str)
        return value.replace("KEY", key).replace("UPPER", key.upper()) if is_text else value

    blocks = [
        aws(f"{owner}.o{no}", **{link: key} | {field: filled(fields[field]) for field in fields})
        for no, (owner, fields) in enumerate(owners)
    ]
    team.apply(aws(f"{type_}.a", id=key, **{argument: [*harmless, element]}), *blocks)
    team.refresh()
    assert [summary.partition(" {")[0] for summary in team.findings()] == [f"{argument} + {name}"]


@pytest.mark.variant
@pytest.mark.parametrize(("has_owner", "count"), [(True, 0), (False, 1)])
def test_a_resource_policy_is_its_owners_business(team, key, has_owner, count):
    owner = [aws("aws_sqs_queue_policy.a", queue_url=key)] if has_owner else []
    team.apply(aws("aws_sqs_queue.a", id=key, policy='{"Action": "a"}'), *owner)
    team.refresh(aws("aws_sqs_queue.a", id=key, policy='{"Action": "*"}'))
    assert team.findings() == ['policy.Action "a" -> "*"'] * count


@pytest.mark.slow
@pytest.mark.parametrize(("live", "count"), [("", 0), ('{"Action": "*"}', 1)])
def test_a_removed_owner_explains_only_that_its_policy_is_gone(team, key, live, count):
    bucket = aws("aws_s3_bucket.a", id=key, policy='{"Action": "a"}')
    team.apply(bucket, aws("aws_s3_bucket_policy.a", bucket=key))
    team.refresh()
    team.apply(bucket)
    team.refresh(aws("aws_s3_bucket.a", id=key, policy=live))
    assert len(team.findings()) == count


@pytest.mark.variant
def test_a_protocols_number_is_its_name(team, key):
    def acl(protocol):
        return aws("aws_network_acl.a", id=key, ingress=[{"rule_no": 100, "protocol": protocol}])

    team.blocks["aws_network_acl.a"] = ["ingress"]
    team.apply(acl("tcp"))
    team.refresh(acl("6"))
    assert team.findings() == []
    team.refresh(acl("17"))
    assert team.findings() == ['ingress["100"].protocol "6" -> "17"']


@pytest.mark.variant
def test_a_root_device_is_no_added_volume(team, key):
    root, other = ({"device_name": name, "volume_id": name} for name in ("sda", "sdf"))
    server = partial(aws, "aws_instance.a", id=key, root_block_device=[root])
    team.apply(server(ebs_block_device=[]))
    team.refresh(server(ebs_block_device=[root, other]))
    assert team.findings() == ['ebs_block_device + sdf {"volume_id": "sdf", "device_name": "sdf"}']
