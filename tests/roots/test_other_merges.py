"""Another merge may be applied between a review and its apply. It must not reach the changes."""

import json
import random

import pytest

from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import Terraform, programs
from tests.support.teams.branches import shell
from tests.support.teams.monorepo import Monorepo
from tests.support.teams.reviewed_values import APPLY, PLAN, review, summary

pytestmark = pytest.mark.slow

ADVICE = "unbound_attributes"
OFFICES = 'output "berlin" { value = "10.1.0.0/16" }\n'
USERS = 'R "user" {\nfor_each = toset(yamldecode(file("users.yml")))\ninput = each.key\n}\n'
# Only the apply reads this remote state, as O.late.
LATE = """
R "first" {}
data "terraform_remote_state" "late" {
  backend    = "http"
  config     = { address = "STATES/net" }
  depends_on = [T.first]
}
"""
LOGIN = """
READ(net)
provider "tls" {
  proxy {
    url      = "http://127.0.0.1:1"
    username = O.net.berlin
  }
}
resource "tls_private_key" "key" { algorithm = "ED25519" }
"""


def beside_unknown(expression):
    """Return blocks that use a value where the review can show only "known after apply"."""
    return f'R "new" {{}}\nR "mine" {{ input = "${{T.new.id}} ${{jsonencode({expression})}}" }}'


def commit(repository):
    shell(repository.top, "git -c init.defaultBranch=main init -q; commit edit")


def stop(repository, **variables):
    result, detail = repository.kl(APPLY, 1, **variables).table["app"]
    assert result == "stopped"
    return detail


def apply_without_my_file(repository):
    """Apply all roots as the other merge does, whose checkout lacks the reviewed file."""
    mine = repository.top / "app/mine.tf"
    aside = mine.rename(mine.with_suffix(".aside"))
    repository.apply("-allow-removed")
    aside.rename(mine)


@pytest.mark.opentofu
def test_the_names_of_outputs_that_are_read_whole_are_bound(repository):
    repository.root("net", OFFICES)
    repository.root("app", "READ(net)")
    repository.apply()
    repository.write("app/mine.tf", beside_unknown("values(O.net)"))
    repository.plan(PLAN)
    assert "free" not in summary(repository)

    repository.write("net/more.tf", 'output "anywhere" { value = "0.0.0.0/0" }')
    repository.apply("-only net")
    assert stop(repository) == (
        "these inputs differ from the reviewed ones:"
        " data.terraform_remote_state.net.outputs.(names); review again"
    )
    repository.plan(PLAN)
    assert repository.kl(APPLY).results == {"app": "applied"}


@pytest.mark.costly
def test_the_outputs_that_the_review_adds_and_removes_do_not_stop_it(repository):
    repository.root("net", OFFICES + 'output "old" { value = 1 }')
    repository.root("app", "READ(net)")
    repository.apply()
    outputs = 'output "id" { value = T.a.id }\noutput "none" { value = null }'
    repository.root("net", f'{OFFICES}R "a" {{}}\n{outputs}')
    repository.write("app/mine.tf", beside_unknown("O.net"))
    repository.plan(PLAN)
    assert repository.kl(APPLY).results == {"net": "applied", "app": "applied"}


@pytest.mark.parametrize(
    ("users", "expression"),
    [
        ("[ann]", "keys(T.user)"),
        pytest.param("[]", "values(T.user)[*].output", marks=pytest.mark.costly),
        pytest.param("[]", "T.user", marks=pytest.mark.costly),
    ],
)
def test_the_instances_of_a_resource_are_bound(repository, users, expression):
    repository.root("app", USERS + 'R "other" {}')
    repository.write("app/users.yml", users)
    repository.apply()
    repository.write("app/mine.tf", beside_unknown(expression))
    repository.plan(PLAN)

    repository.write("app/users.yml", "[ann, guest]")
    apply_without_my_file(repository)
    detail = stop(repository)
    assert "these inputs differ from the reviewed ones: terraform_data.user" in detail
    assert ADVICE not in detail


@pytest.mark.costly
@pytest.mark.parametrize(("theirs", "result"), [("v2", "applied"), ("v3", "stopped")])
def test_another_run_may_make_a_reviewed_change_only_with_its_value(repository, theirs, result):
    repository.root("app", 'R "a" { input = file("size.txt") }')
    repository.write("app/size.txt", "v1")
    repository.apply()
    repository.write("app/size.txt", "v2")
    repository.write("app/mine.tf", beside_unknown("T.a.input"))
    repository.plan(PLAN)

    repository.write("app/size.txt", theirs)
    apply_without_my_file(repository)
    assert repository.kl(APPLY, int(result == "stopped")).results == {"app": result}


@pytest.mark.costly
def test_a_narrower_or_wider_plan_has_the_same_instances(repository):
    """The review and the apply may find other cached results, and so plan other instances."""
    grants = 'R "grant" {\nfor_each = T.user\ninput = T.user[each.key].id\n}'
    repository.root("app", USERS + grants)
    users = [f"user{number}" for number in range(60)]
    repository.write("app/users.yml", json.dumps(users))
    repository.apply()
    repository.write("app/users.yml", json.dumps([*users, "eve"]))
    repository.plan(PLAN)

    repository.write("app/users.yml", json.dumps(users))
    repository.plan("-refresh")
    repository.write("app/users.yml", json.dumps([*users, "eve"]))
    assert repository.kl(APPLY).table == {"app": ("applied", "2 to create")}


@pytest.mark.costly
@pytest.mark.skipif("tofu" not in programs(), reason="tofu is not on PATH")
@pytest.mark.parametrize(
    "user",
    [
        'resource "null_resource" "a" { provider = null.at[O.net.site] }',
        'module "m" {\nsource = "../m"\nproviders = { null = null.at[O.net.site] }\n}',
    ],
    ids=["resource", "module"],
)
def test_the_choice_of_a_provider_instance_is_bound(tmp_path, backend, user):
    tofu = Terraform(tmp_path.resolve(), programs()["tofu"])
    repository = Monorepo(tofu, backend.server.url, backend.name)
    install_providers(repository.terraform, "null")
    provider = 'provider "null" {\nalias = "at"\nfor_each = toset(["test", "prod"])\n}\n'
    repository.write("m/main.tf", 'resource "null_resource" "a" {}')
    repository.root("net", 'output "site" { value = "test" }')
    repository.apply()
    repository.root("app", f"READ(net)\n{provider}{user}")
    repository.plan(PLAN)

    repository.edit("net/main.tf", "test", "prod")
    repository.apply("-only net")
    assert "ones: data.terraform_remote_state.net.outputs.site;" in stop(repository)


@pytest.mark.costly
def test_the_condition_of_an_action_is_bound(repository):
    if "Terraform v1.15" not in repository.terraform("version"):
        pytest.skip("only Terraform has actions")
    install_providers(repository.terraform, "local")
    app = """READ(net)
        action "local_command" "migrate" {
          config { command = "true" }
        }
        R "release" {
          lifecycle {
            action_trigger {
              events    = [before_create]
              condition = O.net.migrate
              actions   = [action.local_command.migrate]
            }
          }
        }"""
    repository.root("net", 'output "migrate" { value = true }')
    repository.apply()
    repository.root("app", app)
    repository.plan(PLAN)

    repository.edit("net/main.tf", "true", "false")
    repository.apply("-only net")
    assert "ones: data.terraform_remote_state.net.outputs.migrate;" in stop(repository)


@pytest.mark.costly
def test_the_result_of_fileset_is_bound(repository):
    repository.root("app", beside_unknown('fileset("..", "admins/*")'))
    repository.write("admins/ann", "")
    commit(repository)
    repository.plan(PLAN)

    repository.write("admins/guest", "")
    commit(repository)
    assert 'ones: fileset("..", "admins/*") in terraform_data.mine;' in stop(repository)
    (repository.top / "admins/guest").rename(repository.top / "README.md")
    commit(repository)
    assert repository.kl(APPLY).results == {"app": "applied"}


def test_a_free_input_needs_the_reviewed_commit(repository):
    repository.root("app", beside_unknown('file(trim("../admins", " "))'))
    repository.write("admins", "ann")
    commit(repository)
    repository.plan(PLAN)

    repository.write("admins", "ann, guest")
    commit(repository)
    assert stop(repository) == (
        "the repository has changed since the review, which does not bind these inputs:"
        ' file(trim("../admins", " ")) in terraform_data.mine; review again'
    )
    repository.plan(PLAN)
    shell(repository.top, "git -c user.name=b -c user.email=b@example.com commit -q --amend -m b")
    assert repository.kl(APPLY).results == {"app": "applied"}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("net", "app", "flags"),
    [
        (OFFICES, LATE + beside_unknown("O.late.berlin"), ""),
        (
            'output "berlin" {\nvalue = "10.1.0.0/16"\nsensitive = true\n}',
            'READ(net)\nR "mine" { input = O.net.berlin }',
            "-bind-secrets=false",
        ),
        (OFFICES, LOGIN, ""),
    ],
    ids=["read during the apply", "secret", "login"],
)
def test_a_free_input_needs_the_reviewed_upstream_roots(repository, net, app, flags):
    install_providers(repository.terraform, "tls")
    repository.root("net", net)
    repository.apply()
    repository.root("app", app)
    repository.plan(f"{PLAN} {flags}")

    repository.edit("net/main.tf", "10.1.0.0/16", "0.0.0.0/0")
    repository.apply("-only net")
    assert stop(repository).startswith("net has changed since the review, which does not bind")
    repository.plan(f"{PLAN} {flags}")
    assert repository.kl(APPLY).results == {"app": "applied"}


@pytest.mark.costly
def test_listed_inputs_allow_another_commit(repository):
    variables = 'variable "job" {}\nvariable "pin" { sensitive = true }\n'
    repository.root("app", variables + beside_unknown("[var.job, var.pin]"))
    repository.write(".kl.toml", 'unbound_attributes = ["var.job", "var.pin"]')
    commit(repository)
    repository.plan(PLAN, TF_VAR_job="1", TF_VAR_pin="placeholder")
    assert set(json.loads(review(repository))["roots"][0]["free_inputs"]) == {"var.job", "var.pin"}

    repository.write("README.md", "Another merge")
    commit(repository)
    assert repository.kl(APPLY, TF_VAR_job="2", TF_VAR_pin="real").results == {"app": "applied"}


@pytest.mark.costly
def test_a_value_of_a_job_gets_advice_and_an_upstream_value_does_not(repository):
    repository.root("net", OFFICES)
    repository.apply()
    blocks = """READ(net)
        variable "job" {}
        variable "env" { default = "prod" }
        R "rule" { input = "${var.env} ${O.net.berlin}" }
        R "stamp" { input = "${var.job} ${O.net.berlin}" }"""
    repository.root("app", blocks)
    repository.plan(PLAN, TF_VAR_job="1")
    assert f'{ADVICE} = ["terraform_data.input"]' in stop(repository, TF_VAR_job="2")

    repository.edit("net/main.tf", "10.1.0.0/16", "0.0.0.0/0")
    repository.apply("-only net")
    assert ADVICE not in stop(repository, TF_VAR_job="1")


@pytest.mark.parametrize(
    "file", ["terraform.tfvars", pytest.param("size.yml", marks=pytest.mark.costly)]
)
def test_a_file_gets_advice_only_if_no_commit_has_changed_it(repository, file):
    repository.root("app", 'variable "size" {}\nR "a" { input = [var.size, file("size.yml")] }')
    repository.write("app/terraform.tfvars", "size = 1")
    repository.write("app/size.yml", "size: 1")
    commit(repository)
    repository.plan(PLAN)

    repository.edit(f"app/{file}", "1", "2")
    assert ADVICE in stop(repository)
    commit(repository)
    assert ADVICE not in stop(repository)


# Each read of the upstream outputs, and its value.
READS = {
    "O.net.a": lambda outputs: outputs["a"],
    "O.net": lambda outputs: outputs,
    "keys(O.net)": sorted,
    'lookup(O.net, "c", "none")': lambda outputs: outputs.get("c", "none"),
    'try(O.net.b, "none")': lambda outputs: outputs.get("b", "none"),
    "[for name, value in O.net : value if name != local.a]": lambda outputs: [
        value for name, value in sorted(outputs.items()) if name != "a"
    ],
    "keys(T.member)": lambda outputs: sorted(outputs["a"]),
}
MEMBERS = 'R "member" { for_each = toset(O.net.a) }\nlocals { a = "a" }'
# Each way to use a value. The last words of the object, or of the file, are that value in JSON.
USES = [
    'R "new" {{}}\nR "mine" {{ input = "known ${{jsonencode({})}}" }}',
    'R "new" {{}}\nR "mine" {{ input = "${{T.new.id}} ${{jsonencode({})}}" }}',
    'R "new" {{}}\nR "mine" {{ input = sensitive("masked ${{jsonencode({})}}") }}',
    (
        'R "new" {{\nprovisioner "local-exec" {{\ncommand = "echo ran $VALUE >../ran"\n'
        "environment = {{ VALUE = jsonencode({}) }}\n}}\n}}"
    ),
]
EDITS = {
    "add an output": lambda outputs: outputs | {"c": "new"},
    "change an output": lambda outputs: outputs | {"b": "other"},
    "remove an output": lambda outputs: {"a": outputs["a"]},
    "add an element": lambda outputs: outputs | {"a": [*outputs["a"], "guest"]},
    "keep the outputs": lambda outputs: outputs,
}


def with_outputs(outputs):
    return "\n".join(
        f'output "{name}" {{ value = {json.dumps(outputs[name])} }}' for name in outputs
    )


def deployed_value(repository, service):
    """Return the value that the apply has used, or None if it has changed nothing."""
    if (ran := repository.top / "ran").exists():
        return json.loads(ran.read_text().partition(" ")[2])
    for resource in service.backend(f"{repository.prefix}/app").get().json()["resources"]:
        if resource["name"] == "mine":
            text = resource["instances"][0]["attributes"]["input"]["value"]
            return json.loads(text.partition(" ")[2])
    return None


@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.costly) for seed in range(2, 30))]
)
def test_after_a_random_merge_the_apply_stops_or_does_what_was_reviewed(repository, service, seed):
    dice = random.Random(seed)
    read, use, edit = dice.choice(list(READS)), dice.choice(USES), dice.choice(list(EDITS))
    is_deferred = "member" not in read and dice.random() < 0.2
    before = {"a": dice.choice([[], ["ann"]]), "b": "old"}
    after = EDITS[edit](before)

    repository.root("net", with_outputs(before))
    repository.root("app", "READ(net)\n" + MEMBERS + '\nR "other" {}')
    repository.apply()
    mine = use.format(read)
    repository.write("app/mine.tf", LATE + mine.replace("O.net", "O.late") if is_deferred else mine)
    repository.plan(PLAN)

    repository.root("net", with_outputs(after) + '\nR "subnet" {}')
    apply_without_my_file(repository)

    reviewed = READS[read](before)
    done = repository.client().attempt(*APPLY.split())
    if done.exit_code == 0:
        assert deployed_value(repository, service) == reviewed
    else:
        assert deployed_value(repository, service) is None
        assert "review again" in done.out
        assert ADVICE not in done.out
        assert is_deferred or before != after, done.out
