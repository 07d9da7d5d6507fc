"""We read plan files and addresses as the real binary does."""

import json

import pytest

from pyengine.client.configuration.syntax.addresses import parse_target
from pyengine.client.terraform.plan_file import read_plan
from pyengine.client.terraform.prior_state import PriorState
from pyengine.client.terraform.shown_plan import read_shown
from pyengine.errors import KilolockError
from tests.support.modules.scoped_plans import applied
from tests.support.modules.terraform import OLD_BINARIES, Terraform, programs
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.opentofu

EVERY_ACTION = """
provider "terraform" { alias = "west" }
R "same" { provider = terraform.west }
R "updated" { input = {{1=>2}} }
R "marked" { input = {{"x"=>sensitive("x")}} }
R "replaced" { triggers_replace = {{1=>2}} }
R "created_first" {
  triggers_replace = {{1=>2}}
  lifecycle { create_before_destroy = true }
}
R "tainted" {}
R "keyed" { for_each = toset([{{"a.b"=>"c\\"]"}}]) }
R "{{old=>new}}" {}
{{R "forgotten" {}=>}}
output "same" { value = 1 }
output "updated" { value = {{1=>2}} }
output "{{gone=>added}}" { value = 1 }
{{=>R "imported" {}
import {
  to = T.imported
  id = "x"
}
moved {
  from = T.old
  to   = T.new
}
data "terraform_remote_state" "deferred" {
  backend = "local"
  config  = { path = T.replaced.id }
}}}
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "program", [*programs().values(), *OLD_BINARIES], ids=lambda words: words[-1]
)
def test_both_readers_agree(tmp_path, program):
    terraform, is_tofu = Terraform(tmp_path, program), program[-1].endswith("tofu")
    applied(terraform, EVERY_ACTION)
    if " v1.5." not in terraform("version"):
        forget = "" if is_tofu else "lifecycle { destroy = false }"
        terraform.write(
            f"removed {{\nfrom = terraform_data.forgotten\n{forget}\n}}\n", "removed.tf"
        )
    terraform("taint", "terraform_data.tainted")
    terraform("plan", "-out=saved")
    direct = read_plan(tmp_path / "saved", lambda: pytest.fail("it ran show"), tofu=is_tofu)
    shown = read_shown(terraform("show", "-json", "saved").encode())

    def summary(plan):
        return (
            plan.evaluated,
            plan.providers,
            (plan.has_changes, plan.is_errored),
            {c.address: (c.forced_by, c.updated) for c in plan.changes},
            {
                c.address: (c.actions, c.moved_from, c.is_import, c.is_tainted, c.attributes)
                for c in plan.changes
            },
        )

    assert summary(direct) == summary(shown)
    assert len(direct.changes) == 14
    assert {c.address: c.forced_by for c in direct.changes if c.forced_by} == {
        "terraform_data.replaced": {"triggers_replace"},
        "terraform_data.created_first": {"triggers_replace"},
    }
    assert {each.alias for each in direct.providers.values()} == {"", "west"}


@pytest.mark.costly
def test_targets_are_as_strict_as_terraform(terraform):
    terraform.write('resource "terraform_data" "a" {}')
    for text in (
        *("", " ", "a", "a.", ".a.b", "a.b.1", "a.b.c", "module", "module.*", "a.*", "a.b[*]"),
        *("a.b[x]", "a.b[-1]", "a.b[0][1]", "a[0].b", "data.a", "a.b,c.d", "a.b c.d", "a.b['x']"),
        *('a.b["${x}"]', "module.m.a", "module[0].m", "a.1b", "a.b", "a.größe", "data.a.b[0]"),
        *("module.m", 'module.m["a.b"].module.n[0].a.b["\\"]"]', " a . b ", "a.b-c"),
    ):
        done = terraform.attempt("plan", f"-target={text}", "-lock=false")
        if "Invalid target" in done.err:
            with pytest.raises(KilolockError, match="invalid -target"):
                parse_target(text)
        else:
            assert parse_target(text).text == text


def test_a_destroy_setting_that_the_state_lacks():
    def document(**settings):
        blocks = (resource(name, instance() | more) for name, more in settings.items())
        return json.dumps(state(1, *blocks)).encode()

    kept = {"skip_destroy": True}
    prior = PriorState.from_documents(
        document(added=kept, removed={}, same=kept, plain={}, moved=kept),
        document(added={}, removed=kept, same=kept, plain={}),
    )
    assert {node.name for node in prior.with_other_destroy_setting()} == {"added", "removed"}
