"""An apply with -changed reads the objects that it plans, and few others."""

import json
import os
import random
import uuid

import pytest

from tests.support.clouds.cloud import running_cloud
from tests.support.clouds.disk import REQUIRED, install_disk, item, use_account
from tests.support.clouds.live_cloud import LiveCloud, parameter, policy, with_checksums
from tests.support.modules.scoped_plans import install_providers, is_native, kl, run, with_receipts
from tests.support.network.proxy import losing_answers
from tests.support.processes.waiting import wait_for

pytestmark = pytest.mark.variant

IGNORES_VALUE = "lifecycle { ignore_changes = [value] }"
APPLY = "apply -changed -auto-approve"


@pytest.fixture(scope="module")
def cloud():
    with running_cloud() as url:
        yield LiveCloud(url)


@pytest.fixture
def prefix():
    return f"p{uuid.uuid4().hex[:8]}"


@pytest.fixture
def aws(terraform, cloud):
    cloud.prepare(terraform)
    return terraform


def _apply_and_confirm(terraform):
    """Apply everything, and give every block a receipt."""
    run(terraform, "apply -changed -auto-approve")
    run(terraform, "plan -changed -refresh")


def _stored_values(backend):
    resources = backend.get().json()["resources"]
    return {each["name"]: each["instances"][0]["attributes"].get("value") for each in resources}


def test_only_an_unsaved_plan_omits_the_refresh(terraform):
    with_receipts(terraform, 'R "a" { input = {{1=>2}} }')
    unsaved = run(terraform, "plan -changed")
    assert "Refreshing state" not in unsaved.out
    assert "this plan has not refreshed" in unsaved.err
    declined = run(terraform, "plan -changed -refresh=false -out=plan")
    assert "Refreshing state" not in declined.out
    assert "has not refreshed" not in declined.err
    for line in ("plan -refresh -changed", "plan -changed -out=plan", APPLY):
        done = run(terraform, line)
        assert is_native(done.err)
        assert "terraform_data.a: Refreshing state" in done.out
        assert "terraform_data.idle" not in done.out


@pytest.mark.costly
def test_drift_reaches_its_readers_and_is_stored_only_if_it_is_read(aws, cloud, prefix, backend):
    def write(description):
        aws.write(
            parameter(prefix, "secret", '"placeholder"', f"{description}\n{IGNORES_VALUE}")
            + parameter(prefix, "copy", "aws_ssm_parameter.secret.value")
            + parameter(prefix, "base", '"placeholder"', IGNORES_VALUE)
            + parameter(prefix, "named", "aws_ssm_parameter.base.name", description)
            + parameter(prefix, "far", '"configured"')
            # So many readers are planned only if the plan affects them.
            + 'resource "terraform_data" "crowd" {\ncount = 11\n'
            "input = aws_ssm_parameter.secret.name\n}\n"
            'output "version" { value = aws_ssm_parameter.named.version }\n'
        )

    write("")
    _apply_and_confirm(aws)
    for name in ("secret", "base", "far"):
        cloud.set_parameter(f"/{prefix}/{name}", "by hand")
    write('description = "edited"')
    done = run(aws, APPLY)
    assert is_native(done.err)
    assert "aws_ssm_parameter.far" not in done.out
    assert "terraform_data.crowd" not in done.out
    live, stored = cloud.objects(prefix), _stored_values(backend)
    assert live["secret"] == "by hand"
    assert live["copy"] == "by hand"
    assert stored["secret"] == "by hand"
    assert stored["base"] == "placeholder"
    assert "updated from this checkout" not in done.err


@pytest.mark.costly
def test_an_empty_plan_stores_what_its_own_blocks_have_become(aws, cloud, prefix, backend):
    kept = parameter(prefix, "kept", '"old"')
    aws.write(kept + parameter(prefix, "gone", '"x"'))
    _apply_and_confirm(aws)
    cloud.set_parameter(f"/{prefix}/kept", "new")
    cloud.ssm.delete_parameter(Name=f"/{prefix}/gone")
    aws.write(kept.replace("old", "new"))
    done = run(aws, APPLY)
    assert is_native(done.err)
    assert _stored_values(backend) == {"kept": "new"}


@pytest.mark.costly
def test_the_wrong_account_stops_new_objects_but_one_deletion_does_not(terraform):
    own = install_disk(terraform)
    stored = REQUIRED + "".join(item(name) for name in "abcde")
    terraform.write(stored)
    terraform("init")
    _apply_and_confirm(terraform)

    other = use_account(terraform, "other")
    terraform.write(stored + item("new"))
    done = run(terraform, APPLY, 1)
    assert is_native(done.err)
    assert "the credentials are probably for another account" in done.err
    assert list(other.iterdir()) == []
    # This plan is empty, but its apply would drop the object from the state.
    terraform.write(stored.replace(item("e"), ""))
    assert "nothing was applied" in run(terraform, "apply -changed", 1).err

    use_account(terraform, "own")
    terraform.write(stored)
    run(terraform, "plan -changed -refresh")  # the stopped applies have planned every object
    (own / "a.json").unlink()
    drifted = own / "b.json"
    drifted.write_text(json.dumps(json.loads(drifted.read_text()) | {"size": 9}))
    terraform.write(stored.replace("size = 1", "size = 2", 1))
    assert is_native(run(terraform, APPLY).err)
    sizes = {path.stem: json.loads(path.read_text())["size"] for path in own.iterdir()}
    assert sizes == {"a": 2, "b": 9, "c": 1, "d": 1, "e": 1}


@pytest.mark.costly
def test_the_dependents_of_a_loop_are_witnesses_of_the_account(terraform):
    own = install_disk(terraform)
    stored = REQUIRED + 'resource "terraform_data" "loop" { count = 2 }\n'
    stored += item("a", "depends_on = [terraform_data.loop]") + item("gone")
    terraform.write(stored)
    terraform("init")
    _apply_and_confirm(terraform)

    (own / "gone.json").unlink()
    terraform.write(stored + item("new"))
    run(terraform, APPLY)
    assert {path.stem for path in own.iterdir()} == {"a", "new"}


@pytest.mark.costly
def test_drift_that_a_plan_has_shown_is_in_the_next_apply(aws, cloud, prefix):
    text = parameter(prefix, "base", '"configured"')
    text += parameter(prefix, "secret", '"placeholder"', IGNORES_VALUE)
    text += parameter(prefix, "copy", "aws_ssm_parameter.secret.value")
    aws.write(text)
    _apply_and_confirm(aws)
    for name in ("base", "secret"):
        cloud.set_parameter(f"/{prefix}/{name}", "by hand")
    names = "[aws_ssm_parameter.base.name, aws_ssm_parameter.secret.name]"
    aws.write(text + f'output "abandoned" {{ value = {names} }}')
    assert "2 to change" in run(aws, "plan -changed -refresh").out
    aws.write(text)
    assert is_native(run(aws, APPLY).err)
    assert cloud.objects(prefix) == {"base": "configured", "secret": "by hand", "copy": "by hand"}


@pytest.mark.costly
def test_the_wrong_region_is_noticed_beside_imports_lookups_and_moves(aws, cloud, prefix):
    stored = 'resource "terraform_data" "old" { input = "1" }\n'
    stored += parameter(prefix, "a", "terraform_data.old.input")
    aws.write(stored)
    _apply_and_confirm(aws)
    new, name = parameter(prefix, "new", '"1"'), f'"/{prefix}/new"'
    imports = f"{new}import {{\nto = aws_ssm_parameter.new\nid = {name}\n}}"
    looks_up = f'data "aws_ssm_parameter" "new" {{ name = {name} }}\n'
    looks_up += 'output "arn" { value = data.aws_ssm_parameter.new.arn }'
    with running_cloud() as other:
        LiveCloud(other).set_parameter(f"/{prefix}/new", "1")
        aws.variables["AWS_ENDPOINT_URL"] = other
        for addition in (imports, looks_up):
            aws.write(stored + addition)
            assert "the credentials are probably for another account" in run(aws, APPLY, 1).err
    aws.variables["AWS_ENDPOINT_URL"] = cloud.url
    move = "moved {\nfrom = terraform_data.old\nto = terraform_data.renamed\n}\n"
    aws.write(stored.replace("old", "renamed") + move + new)
    run(aws, APPLY)
    assert cloud.objects(prefix) == {"a": "1", "new": "1"}


@pytest.mark.costly
def test_a_perpetual_diff_is_told_from_a_lost_save(folder, backend, cloud, prefix):
    text = f"""
    resource "aws_s3_bucket" "b" {{ bucket = "{prefix}" }}
    resource "aws_s3_object" "o" {{
      bucket  = aws_s3_bucket.b.id
      key     = "k"
      content = "first"
      etag    = md5("never the stored one")
    }}
    """
    with losing_answers(backend.server.url) as proxy:
        aws = folder()
        aws.use(f"{proxy.url}{backend.path}")
        cloud.prepare(aws)
        aws.write(text)
        run(aws, "apply -auto-approve")
        run(aws, "apply -auto-approve")  # stores empty values instead of nulls
        assert "had the stored values instead of the planned ones" in run(aws, APPLY).err
        proxy.swallows_uploads = True
        aws.write(text.replace("first", "second"))
        assert "received no new version" in run(aws, APPLY, 1).err


@pytest.mark.costly
def test_a_block_that_a_colleague_is_applying_is_left_out(terraform, folder, backend):
    text = """
    variable "a" { default = 1 }
    variable "b" { default = 1 }
    resource "random_pet" "a" {
      length = var.a
      provisioner "local-exec" { command = "[ ${var.a} = 1 ] || { touch begun; cat go; }" }
    }
    resource "random_pet" "b" { length = var.b }
    output "both" { value = [random_pet.a.separator, terraform_data.c.id] }
    resource "terraform_data" "c" { input = var.b }
    """
    colleague = folder(backend)
    for each in (terraform, colleague):
        install_providers(each, "random")
        each.write(text)
        each("init")
    _apply_and_confirm(terraform)
    os.mkfifo(terraform.folder / "go")
    with kl(terraform).running(*APPLY.split(), "-var=a=2") as running:
        wait_for((terraform.folder / "begun").exists)
        empty = kl(colleague).attempt(*APPLY.split())
        done = kl(colleague).attempt(*APPLY.split(), "-var=b=2")
        terraform.write("", "go")
        assert running.finish().exit_code == 0
    assert empty.exit_code == 1
    assert "if that run was killed" in empty.err
    assert "another run is changing random_pet.a" in done.err
    assert "No changes" in terraform("plan", "-var=a=2", "-var=b=2")


class _Team:
    """One configuration, applied by kl and by plain Terraform, each with objects of its own."""

    def __init__(self, cloud, sides, seed):
        self.cloud, self.sides, self.random = cloud, sides, random.Random(seed)
        self.values = dict.fromkeys(("a", "b", "c", "secret", "policy"), 0)

    def edit(self, name):
        self.values[name] += 1
        values = self.values
        for prefix, terraform in self.sides.items():
            description = f'description = "{values["secret"]}"\n{IGNORES_VALUE}'
            terraform.write(
                parameter(prefix, "secret", '"placeholder"', description)
                + parameter(prefix, "a", f'"{values["a"]}"')
                + parameter(prefix, "b", f'"{values["b"]} ${{aws_ssm_parameter.a.value}}"')
                + parameter(prefix, "c", f'"{values["c"]} ${{aws_ssm_parameter.secret.value}}"')
                + policy(prefix, f"s3:Get{values['policy']}")
            )

    def change_by_hand(self, name):
        value = self.random.choice([None, "by hand", "by another hand"])
        for prefix in self.sides:
            if value:
                self.cloud.set_parameter(f"/{prefix}/{name}", value)
            else:
                self.cloud.ssm.delete_parameter(Name=f"/{prefix}/{name}")

    def apply(self, code=0):
        (our_prefix, ours), (their_prefix, theirs) = self.sides.items()
        run(ours, APPLY, code)
        assert theirs.attempt("apply", "-auto-approve").exit_code == code
        assert self.cloud.objects(our_prefix) == self.cloud.objects(their_prefix)


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(int(os.environ.get("KL_TEST_CLOUD_SEEDS", "10"))))
def test_the_live_objects_equal_those_of_terraform(aws, folder, service, cloud, prefix, seed):
    twin = folder(service.backend())
    cloud.prepare(twin)
    team = _Team(cloud, {prefix: aws, f"twin-{prefix}": twin}, seed)
    team.edit("a")
    team.apply()
    events = ["drift of an edited object", "drift of a dependency", "drift elsewhere", "a refusal"]
    for event in team.random.sample(events, len(events)):
        run(aws, team.random.choice(["plan -changed", "plan -changed -refresh"]))
        edited = team.random.choice(["a", "b", "c", "secret"])
        if event == "drift of an edited object":
            team.change_by_hand(edited)
        elif event == "drift of a dependency":
            edited, dependency = team.random.choice([("b", "a"), ("c", "secret")])
            team.change_by_hand(dependency)
        elif event == "drift elsewhere":
            team.change_by_hand(team.random.choice(["a", "b", "c", "secret"]))
            with with_checksums(aws):
                run(aws, "refresh")
        team.edit(edited)
        if event == "a refusal":
            team.edit("policy")
            with cloud.refusing():
                team.apply(1)
            run(aws, "plan -changed")
        team.apply()
