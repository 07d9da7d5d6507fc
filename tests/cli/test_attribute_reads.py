"""Drift in an attribute is unused only if no form of a reader can reach it."""

import json

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.reverse_graph import Dependents
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.attribute_reads import AttributeReads
from tests.support.modules.scoped_plans import files_of

CALL = 'module "m" {\n source = "./m"\n %s\n}\n'
MODULE = '\n-- m/main.tf --\nvariable "v" {%s}\n'
PASSES_ON = MODULE % "" + 'output "o" { value = var.v }'


def is_unused(directory, readers="", own="for_each = {}"):
    text = f'R "repo" {{\n{own}\n}}\n{readers}\n'
    for name, content in files_of(text, 1).items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(content)
    reads = AttributeReads(Dependents(Checkout(directory)))
    return bool(reads.unused(Node("", "terraform_data.repo"), {"etag"}))


def reader(expression, more=""):
    return f'R "reader" {{\n{more}\ninput = {expression}\n}}\n'


def in_json(**blocks):
    return f"-- more.tf.json --\n{json.dumps(blocks, indent=1)}"


# Each of these reads the attribute NAME, and no other.
FOLLOWED = [
    reader("T.repo[each.key].NAME"),
    reader('T.repo["a"]["NAME"]'),
    reader('(T.repo["a"]).NAME'),
    reader('lookup(T.repo, "a", {}).NAME'),
    reader('lookup(lookup(T.repo, "a", {}), "NAME", null)'),
    reader('try(T.repo["a"], T.repo["b"]).NAME'),
    reader("values(T.repo)[*].NAME"),
    reader("{ for key, repo in T.repo : repo.NAME => key }"),
    reader("[for repo in T.repo : 1 if !repo.NAME]"),
    reader("[for repo in T.repo : 1 if 1 == repo.NAME]"),
    reader('[for repo in T.repo : "${repo.NAME}-1"]'),
    reader("[for repo in T.repo : [for same in [repo] : same.NAME]]"),
    reader('[for repo in [T.repo["a"], T.repo["b"]] : repo.NAME]'),
    reader("[each.key, each.value.NAME]", "for_each = T.repo"),
    reader("each.value.NAME", "for_each = { for key, repo in T.repo : key => repo }"),
    reader("[keys(T.repo), length(T.repo), T.repo.a.NAME]", "depends_on = [T.repo]"),
    reader('local.b.all["a"].NAME') + "locals {\na = T.repo\nb = { all = local.a }\n}",
    CALL % 'v = T.repo["a"]' + MODULE % "" + reader("var.v.NAME"),
    CALL % "for_each = T.repo\nv = each.value" + MODULE % "" + reader("var.v.NAME"),
    CALL % "v = T.repo" + reader('module.m.o["a"].NAME') + PASSES_ON,
    CALL % "for_each = T.repo\nv = each.value" + reader('module.m["a"].o.NAME') + PASSES_ON,
    'output "o" { value = [for repo in T.repo : repo.NAME] }',
    reader('merge(T.repo["a"], {}).NAME'),
    reader('(true ? T.repo["a"] : null).NAME'),
    reader('"%{ for repo in T.repo }${repo.NAME}%{ endfor }"'),
    reader(1, 'dynamic "rule" {\nfor_each = T.repo\ncontent { a = rule.value.NAME }\n}'),
    in_json(output={"o": {"value": "${[for repo in T.repo : repo.NAME]}"}}),
    in_json(resource={"t": {"r": {"lifecycle": {"replace_triggered_by": ["T.repo.a.NAME"]}}}}),
    reader("T.repo") + '-- override.tf --\nR "reader" { input = values(T.repo)[0].NAME }',
]


@pytest.mark.parametrize("text", FOLLOWED)
def test_whole_objects_are_followed_to_the_attribute(tmp_path, text):
    assert is_unused(tmp_path, text.replace("NAME", "id"))
    assert not is_unused(tmp_path, text.replace("NAME", "etag"))


@pytest.mark.parametrize(
    "expression",
    [
        "T.repo",
        'T.repo["a"]',
        'resource.T.repo["a"]',
        'T.repo["a"][var.name]',
        'T.repo["a"]["e${var.name}"]',
        '"${T.repo["a"]}"',
        'T.repo["a"] == T.repo["b"]',
        "T.repo[*].a",
        'jsonencode(T.repo["a"])',
        'templatefile("page", { repo = T.repo["a"] })',
        'values(T.repo["a"])[0]',
        'lookup(T.repo["a"], var.name, null)',
        'lookup({}, "a", T.repo["a"])',
        'lookup(T.repo, ["a", 1]...).id',
        '[for value in T.repo["a"] : value]',
        "[for repo in T.repo : repo]",
        "[for repo in toset(values(T.repo)) : repo.id]",
        "{ for repo in T.repo : 1 => repo... }[1][0]",
        "[for repo in T.repo : <<-END\n${jsonencode(repo)}\nEND\n]",
    ],
)
def test_any_other_expression_reads_everything(tmp_path, expression):
    assert not is_unused(tmp_path, reader(expression))


LOOP = reader("each.value.id", "for_each = T.repo")
SET_OUTPUT = "\ntype = set(any)\nvalue = var.v\n"


@pytest.mark.parametrize(
    "text",
    [
        reader("each.value", "for_each = T.repo"),
        reader("each", "for_each = T.repo"),
        reader("each.value", 'for_each = T.repo["a"]'),
        'output "o" { value = T.repo["a"] }',
        'data "http" "a" { body = T.repo["a"] }',
        LOOP + '-- override.tf --\nR "reader" { input = each.value }',
        in_json(resource={"t": {"r": {"lifecycle": {"replace_triggered_by": ['T.repo["a"]']}}}}),
        # JSON repeats the name for a further block.
        '-- r.tf.json --\n{"resource": {"t": {"r": {"b": {"x": "${T.repo}"}, "b": {} } } } }',
        # The parser has found no reference here, but the text looks like one.
        reader("<<END\nT.repo\nEND"),
        CALL % "v = values(T.repo)" + MODULE % "type = set(any)" + reader("keys(var.v)"),
        CALL % "v = T.repo" + MODULE % '\nvalidation { condition = var.v["a"].etag }\n',
        CALL % "v = T.repo" + reader("module.m") + PASSES_ON,
        CALL % "v = values(T.repo)"
        + reader("module.m.o[*].id")
        + PASSES_ON.replace("value = var.v", SET_OUTPUT),
        CALL % "for_each = T.repo"
        + MODULE % ""
        + reader("var.v")
        + "-- override.tf --\n"
        + CALL % "v = each.value",
    ],
)
def test_any_other_place_reads_everything(tmp_path, text):
    assert not is_unused(tmp_path, text)


@pytest.mark.parametrize(
    ("own", "expected"),
    [
        ("lifecycle { ignore_changes = [etag] }", True),
        ("lifecycle {\npostcondition { condition = self.id }\n}", True),
        ("lifecycle {\npostcondition { condition = self.etag }\n}", False),
        ("lifecycle {\npostcondition { condition = jsonencode(self) }\n}", False),
        ("etag = 1\nlifecycle { ignore_changes = [etag] }", False),
        ('dynamic "etag" {\nfor_each = []\ncontent {}\n}', False),
        ("_ { etag = 1 }", False),
    ],
)
def test_the_block_itself_can_use_an_attribute(tmp_path, own, expected):
    assert is_unused(tmp_path, own=own) == expected


def test_an_override_can_set_an_attribute(tmp_path):
    assert not is_unused(tmp_path, '-- override.tf --\nR "repo" { etag = 1 }')
