"""Which inputs reach an argument, through local values and modules."""

import json

import pytest

from pyengine._workflows.configuration.addresses import Node, show
from pyengine._workflows.configuration.checkout import Checkout
from pyengine._workflows.configuration.value_flow import FileRead, Part, ValueFlow

DECLARATIONS = """
variable "tag" {}
variable "job" {}
variable "session" { ephemeral = true }
locals {
  both     = { tag = var.tag, job = var.job }
  numbered = { 1 = { tag = var.tag } }
  listed   = [{ größe = var.tag, job = var.job }]
  named    = { größe = var.tag, job = var.job }
  services = { web = local.both }
  net      = data.terraform_remote_state.net.outputs
}
data "terraform_remote_state" "net" {}
data "image" "one" { name = var.tag }
data "image" "many" { count = 2 }
resource "queue" "q" { name = var.job }
module "m" {
  source   = "./m"
  settings = local.both
}
module "each" {
  source   = "./m"
  for_each = local.services
  settings = each.value
}
"""
MODULE = """
variable "settings" {}
output "tag" { value = var.settings.tag }
output "all" { value = merge(var.settings, { text = file("${path.module}/a.txt") }) }
"""
TAG, BOTH = {"var.tag"}, {"var.tag", "var.job"}
NET = "data.terraform_remote_state.net.outputs"


def reads(directory, body, omitted=(), file="thing.tf"):
    (directory / ".git").mkdir()
    (directory / "m").mkdir()
    (directory / "m/main.tf").write_text(MODULE)
    (directory / "main.tf").write_text(DECLARATIONS)
    text = body if file.endswith("json") else f'resource "thing" "a" {{\n{body}\n}}\n'
    (directory / file).write_text(text)
    found = ValueFlow(Checkout(directory)).reads(
        Node("", "thing.a"), Part(("a",), frozenset(omitted))
    )
    return {
        read.pattern.rpartition("/")[2]
        if isinstance(read, FileRead)
        else ".".join([show(read.node), *read.path])
        for read in found
        if isinstance(read, FileRead) or not read.node.module
    }


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("a = var.tag\nb = var.job", TAG),
        ("a = [var.tag, # var.job\n]", TAG),
        ("a = <<-E\n  run ${var.tag}\n  %{ if var.job }x%{ endif }\nE", BOTH),
        ("a = var.session", set()),
        ('a = "${local.both.tag}-web"', TAG),
        ('a = local.both["tag"]', TAG),
        ('a = lookup(local.both, "tag", "")', TAG),
        ("a = lookup(local.both, var.tag)", BOTH),
        ("a = values(local.both)[0]", BOTH),
        ("a = local.numbered[1].tag", TAG),
        ("a = local.numbered.1.tag", TAG),
        ('a = local.listed["0"].größe', BOTH),
        ("a = local.named.größe", TAG),
        ("a = [for each in local.services : each.tag]\nfor_each = local.services", BOTH),
        ("a = { (var.job) = 1, b = var.tag }", BOTH),
        ("a = var.job ? local.both.tag : 1", BOTH),
        ("a = module.m.tag", TAG),
        ("a = module.m", {*BOTH, "a.txt"}),
        ('a = module.each["web"].tag', TAG),
        ("a = module.each[var.tag].tag", TAG),
        ("a = module.each[local.both.job].tag", BOTH),
        ("for_each = local.services\na = each.value.tag", TAG),
        ("for_each = local.services\na = each.key", set()),
        ("for_each = toset([var.tag])\na = each.key", TAG),
        ("a = data.image.one.id", {"data.image.one.id"}),
        ("a = data.image.many[0].id", {"data.image.many.id"}),
        ("a = data.image.many[*].id", {"data.image.many.id"}),
        ("a = [for image in data.image.many : image.id]", {"data.image.many"}),
        ("a = local.net.vpc", {f"{NET}.vpc"}),
        ("a = keys(local.net)", {NET}),
        ("for_each = local.net\na = each.value", {NET}),
        ("a = queue.q.id", {"queue.q.id"}),
        ('a = templatefile("b.txt", { tag = var.tag })', {*TAG, "b.txt"}),
        ('a = file("${var.tag}.txt")', TAG),
        ("a {\nb = var.tag\n}\na {\nb {\nc = var.job\n}\n}", BOTH),
        ('dynamic "a" {\nfor_each = var.job\ncontent {\nb = var.tag\n}\n}', BOTH),
    ],
)
def test_what_an_argument_reads(tmp_path, body, expected):
    assert reads(tmp_path, body) == expected


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("a = local.both", TAG),
        ("a = jsonencode([merge(local.both, { more = 1 })])", TAG),
        ("a = yamlencode(true ? local.both : {})", TAG),
        ("a = try(flatten([local.both]), {})", TAG),
        ("a = module.m.all", {*TAG, "a.txt"}),
        ("for_each = local.services\na = each.value", TAG),
        ("a {\njob = var.job\ntag = var.tag\n}", TAG),
        ('dynamic "a" {\nfor_each = [1]\ncontent {\njob = var.job\n}\n}', set()),
        ("a = { job = var.job, also = var.job }", {"var.job"}),
        ("a = { inner = local.both }", BOTH),
        ("a = { for key, value in local.both : value => key }", BOTH),
        ('a = "${local.both}x"', BOTH),
    ],
)
def test_an_omitted_part_drops_the_inputs_that_reach_only_it(tmp_path, body, expected):
    assert reads(tmp_path, body, ["job"]) == expected


def test_a_block_in_json_counts_as_a_whole(tmp_path):
    body = json.dumps({"resource": {"thing": {"a": {"a": "${var.tag}", "b": "${var.job}"}}}})
    assert reads(tmp_path, body, file="thing.tf.json") == BOTH
