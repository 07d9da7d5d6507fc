"""Which unknown values are only the IDs of new objects, and the advice for the others."""

import pytest

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.policies.origins import Origins
from pyengine.client.policies.plan_json import parse_plan
from tests.support.states.policies import change, plan

FILES = """
variable "given" {}
locals {
  arn   = aws_key.new.arn
  admin = "admin"
  both  = { new = aws_key.new.arn, old = "admin" }
  tried = try(local.both, {})
  pairs = flatten([for no, key in aws_key.many : [
    for user in var.given : { no = no, user = user, arn = key.arn, text = "arn:${key.id}:admin" }
  ]])
  by_name = { for pair in local.pairs : "${pair.no}.${pair.user}" => pair }
}
resource "aws_key" "new" {}
resource "aws_key" "many" { count = 2 }
resource "aws_key" "grown" { count = 2 }
resource "aws_key" "kept" {}
resource "aws_key" "updated" {}
resource "aws_key" "replaced" {}
data "aws_key" "late" { depends_on = [aws_key.new] }
resource "aws_user" "a" { %s }
"""
UNKNOWN = {"after_unknown": dict.fromkeys(["id", "arn", "key_id", "vpc_id", "name"], True)}
CHANGES = [
    *(change(f"aws_key.{name}", "create", **UNKNOWN) for name in ("new", "many[0]", "grown[1]")),
    *(change(f"aws_key.{name}", "no-op") for name in ("kept", "grown[0]")),
    change("aws_key.updated", "update", **UNKNOWN),
    change("aws_key.replaced", "delete create", **UNKNOWN),
    change("aws_key.late", "read", **UNKNOWN) | {"address": "data.aws_key.late", "mode": "data"},
]
USER = node_of("aws_user.a")


@pytest.fixture
def origins(tmp_path):
    def origins(body):
        (tmp_path / "main.tf").write_text(FILES % f"\n{body}\n")
        configuration = Configuration(tmp_path, tmp_path / ".terraform", tofu=False)
        return Origins(parse_plan(plan(*CHANGES), "plan"), configuration)

    return origins


@pytest.mark.parametrize(
    ("expression", "is_new"),
    [
        ("aws_key.new.arn", True),
        ("aws_key.new.key_id", True),
        ("aws_key.replaced.id", True),
        ('"${local.arn}"', True),
        ('try(aws_key.grown[1].id, "")', True),
        ("length(aws_key.many) > 0 ? aws_key.many[0].id : var.given", True),
        ('element(concat(aws_key.many[*].id, [""]), count.index % 2)', True),
        ("data.aws_key.late.arn", False),
        ("aws_key.updated.arn", False),
        ("aws_key.new.vpc_id", False),
        ("aws_key.new.name", False),
        ("coalesce(data.aws_key.late.arn, aws_key.new.arn)", False),
        ('"arn:${aws_key.new.id}:admin"', False),
        ('replace(local.arn, "new", "admin")', False),
        ('aws_key.new.id != "" ? "admin" : local.arn', False),
        ('timestamp() != "" ? "admin" : local.arn', False),
        ('one([for key in aws_key.many : "arn:${key.id}:admin"])', False),
        ("uuid()", False),
        ('"%{ if true }arn:${aws_key.new.id}:admin%{ endif }"', False),
        # These functions are unknown even if the selected element is known.
        ("lookup(local.both, var.given)", False),
        ('lookup(local.both, "new", null)', True),
        ("distinct([local.arn, local.admin])[count.index]", False),
        ("element(compact([local.arn, var.given]), count.index)", False),
        ("sort(aws_key.many[*].arn)[0]", True),
        ("try(local.both, {}).old", False),
        ("local.tried.old", False),
        ('try([local.arn, "admin"], [])[1]', False),
        ("try(local.both.new, var.given)", True),
        ('join("", aws_key.many[*].arn)', True),
        ('join("", ["arn:", aws_key.new.id])', False),
        ('join(":admin", aws_key.many[*].id)', False),
        ("slice(aws_key.many[*].arn, 0, 1)[0]", True),
        # An unknown key may select any value.
        ("local.both[local.arn]", False),
        ('merge({ for key in aws_key.many : key.id => key.arn }, local.both)["old"]', False),
        ('zipmap([aws_key.new.id], ["admin"])[var.given]', False),
        ('zipmap(["a"], [local.arn])[var.given]', True),
        ("aws_key.many[each.key].arn\nfor_each = local.both", True),
        # A loop is followed field by field.
        ("each.value.arn\nfor_each = local.by_name", True),
        ("aws_key.many[each.value.no].arn\nfor_each = local.by_name", True),
        ('each.value.user == "a" ? local.arn : each.value.arn\nfor_each = local.by_name', True),
        ("each.value.text\nfor_each = local.by_name", False),
        ('[for key in [uuid()] : key == "" ? "admin" : local.arn][0]', False),
        ('[for id in aws_key.many[*].id : "arn:${id}:admin"][0]', False),
        ("[for a in [aws_key.many] : [for a in a : upper(a.id)]][0][0]", False),
        ("local.both[var.given]", True),
        ('aws_key.many[each.key].arn\nfor_each = toset(["0", "1"])', True),
        ("each.value\nfor_each = merge(local.both, var.given)", True),
    ],
)
def test_a_single_value(origins, expression, is_new):
    assert origins(f"key_arn = {expression}").is_new_id(USER, ("key_arn",)) == is_new


@pytest.mark.parametrize(
    ("expression", "is_new"),
    [
        ("[aws_key.new.arn, local.arn]", True),
        ("aws_key.many[*].arn", True),
        ("[for key in aws_key.many : key.arn]", True),
        ('[aws_key.new.arn, "admin"]', False),
        ("[aws_key.new.arn, local.admin]", False),
        ("[aws_key.new.arn, aws_key.kept.arn]", False),
        ("concat([aws_key.new.arn], var.given)", False),
        ("aws_key.grown[*].arn", False),
    ],
)
def test_a_list_that_is_unknown_as_a_whole(origins, expression, is_new):
    found = origins(f'rule {{\nprotocol = "tcp"\nkey_arns = {expression}\n}}')
    assert found.is_new_id(USER, ("rule", 0, "key_arns")) == is_new


@pytest.mark.parametrize(("other", "is_new"), [("local.arn", True), ('"admin"', False)])
def test_a_list_from_the_loop_of_its_block(origins, other, is_new):
    loop = f'for_each = {{ a = {{ name = "a", arns = [aws_key.new.arn, {other}] }} }}'
    found = origins(f"{loop}\nkey_arns = each.value.arns")
    assert found.is_new_id(USER, ("key_arns",)) == is_new


@pytest.mark.parametrize(
    ("expression", "advice"),
    [
        ("upper(local.arn)", "aws_key.new supplies it. First apply that in a change of its own"),
        ("data.aws_key.late.name", "data.aws_key.late supplies it, and waits for aws_key.new."),
        ("aws_key.replaced.name", "First add the replacement as a new block"),
        ("timestamp()", "-ignore-policy"),
    ],
)
def test_the_advice(origins, expression, advice):
    assert advice in origins(f"name = {expression}").advise(USER, ("name",))
