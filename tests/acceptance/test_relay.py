"""A plan through the provider relay is Terraform's own plan."""

import json
import re
import shutil
import zipfile
from pathlib import Path

import pytest

from tests.support.clouds.relay import CLOUDS, relaying, running_api, shown, validating, was_relayed
from tests.support.modules.scoped_plans import install_providers, write_version
from tests.support.modules.terraform import OLD_BINARIES, Terraform, programs, without_times

pytestmark = pytest.mark.slow

# restapi speaks protocol 6, and the others 5. The state alone has time_offset and data.local_file.
EVERYWHERE = """
resource "random_pet" "a" { length = {{2=>3}} }
{{resource "time_offset" "a" { offset_days = 1 }=>}}
{{data "local_file" "a" { filename = "main.tf" }=>}}
data "local_sensitive_file" "a" { filename = "backend.tf" }
{{=>import {
  to = random_integer.a
  id = "5,1,9"
}
resource "random_integer" "a" {
  min = 1
  max = 9
}
}}
"""
FUNCTION = """
terraform {
  required_providers {
    time = { source = "hashicorp/time", version = "~> 0.14" }
  }
}
output "year" { value = provider::time::rfc3339_parse("{{2020=>2021}}-01-01T00:00:00Z").year }
"""
NEWEST = """
ephemeral "random_password" "a" { length = 8 }
check "password" {
  assert {
    condition     = length(ephemeral.random_password.a.result) == 8
    error_message = "Too short."
  }
}
resource "{{null_resource=>terraform_data}}" "b" {}
{{=>moved {
  from = null_resource.b
  to   = terraform_data.b
}
}}
"""
ALIASES = ["east", "west", "north", "south", "central"]
SMALL = ("local", "null", "random", "restapi", "time")
PET = 'resource "random_pet" "a" { length = {{2=>3}} }\nresource "random_uuid" "idle" {}\n'


def _lines(output):
    """Terraform reads in a random order."""
    return sorted(re.sub(r"\w+\.plan", "", without_times(output)).splitlines())


@pytest.mark.real_executables
@pytest.mark.parametrize(
    "binary",
    [
        pytest.param(binary, marks=[pytest.mark.costly] if number else [])
        for number, binary in enumerate([*programs().values(), *OLD_BINARIES])
    ],
    ids=lambda binary: f"{'old-' * (binary in OLD_BINARIES)}{Path(binary[0]).name}",
)
def test_the_plan_is_the_same(binary, backend, tmp_path):
    terraform = Terraform(tmp_path / "root", binary)
    terraform.point_at(backend.address)
    install_providers(terraform, *SMALL)
    is_old = binary in OLD_BINARIES
    has_functions = not is_old or "tofu" in binary[0]
    with running_api() as api:
        text = EVERYWHERE + FUNCTION * has_functions + NEWEST * (not is_old)
        text += api.configuration(*ALIASES)
        write_version(terraform, text, 1)
        install_providers(terraform, *SMALL)
        terraform("init")
        terraform.apply()
        write_version(terraform, text, 2)
        own = terraform.attempt("plan", "-detailed-exitcode", "-out=own.plan")
        kl = relaying(terraform)
        done = kl.attempt("plan", "-detailed-exitcode", "-out=kl.plan")
        assert was_relayed(done, "local", "random", "restapi", "time"), done.err
        assert (done.exit_code, _lines(done.out)) == (2, _lines(own.out))
        plan = shown(terraform, "kl.plan")
        assert plan == shown(terraform, "own.plan") == shown(kl, "kl.plan")
        assert was_relayed(kl.attempt("show", "kl.plan"), "random")
        outputs = plan["planned_values"]["outputs"]
        assert [outputs[name]["value"] for name in ALIASES] == ALIASES
        assert {"time_offset.a", "random_integer.a"} < {
            each["address"] for each in plan["resource_changes"]
        }
        locks = [
            zipfile.Path(terraform.folder / name, ".terraform.lock.hcl").read_bytes()
            for name in ("own.plan", "kl.plan")
        ]
        assert locks[0] == locks[1]
        terraform("apply", "kl.plan")
        assert kl.attempt("plan", "-detailed-exitcode").exit_code == 0


@pytest.fixture
def pet(terraform):
    install_providers(terraform, "random")
    write_version(terraform, PET, 1)
    terraform("init")
    terraform.apply()
    write_version(terraform, PET, 2)
    return terraform


@pytest.mark.costly
def test_every_lane_is_relayed(pet):
    relaying(pet)("plan", "-changed")  # the first one is a full plan
    for variables in ({}, {"KL_PROTOCOL": "http"}):
        for scope in ("-changed", "-target=random_pet.a"):
            done = relaying(pet, **variables).attempt("plan", scope, "-detailed-exitcode")
            assert (done.exit_code, was_relayed(done, "random")) == (2, True), done.err
            assert ("(scoped plan)" in done.err) == (not variables)


@pytest.mark.costly
def test_provisioners_and_the_full_plan_of_verify_are_not_relayed(pet):
    pet.write(
        'resource "terraform_data" "a" {\nprovisioner "local-exec" {\n'
        'command = "echo attached: $TF_REATTACH_PROVIDERS >> seen"\n}\n}\n',
        "probe.tf",
    )
    done = relaying(pet).attempt("plan", "-changed", "-verify")
    before, _, after = done.err.partition("verify: planning all blocks")
    assert done.exit_code == 0, before
    assert "kilolock.relay" in before
    assert "kilolock.relay" not in after
    done = relaying(pet).attempt("apply", "-changed", "-auto-approve")
    assert (done.exit_code, was_relayed(done, "random")) == (0, True)
    relaying(pet)("apply", "-auto-approve", "-replace=terraform_data.a")
    assert (pet.folder / "seen").read_text() == "attached:\nattached:\n"


@pytest.mark.costly
def test_provider_blocks_are_evaluated_through_the_relay(terraform):
    install_providers(terraform, "random", "restapi")
    terraform.write(
        'resource "random_pet" "a" {}\nprovider "restapi" { uri = "http://${random_pet.a.id}" }\n'
    )
    terraform("init")
    terraform.apply()
    done = relaying(terraform).attempt("provider", "configure", "-from", ".")
    assert done.err.count("kilolock.relay") == 2, done  # plan and show
    assert was_relayed(done, "random"), done.err


@pytest.mark.costly
def test_a_provider_block_that_reads_no_object_needs_no_plugin(terraform):
    install_providers(terraform, "random", "restapi")
    terraform.write('resource "random_pet" "a" {}\nprovider "restapi" { uri = "http://a" }\n')
    terraform("init")
    terraform.apply()
    shutil.rmtree(next(terraform.folder.glob(".terraform/providers/*/hashicorp/random")))
    done = relaying(terraform).attempt("provider", "configure", "-from", ".")
    assert done.exit_code == 0, done
    assert "kilolock.relay" not in done.err
    assert (terraform.folder / ".terraform.lock.hcl").exists()


@pytest.mark.costly
def test_a_missing_type_ends_in_one_plain_run(pet):
    pet.write('resource "random_pet" "a" { length = 3 }\n')
    blind = (
        "from pyengine.client.planning.preparing.state_client import StateClient\n"
        "StateClient.read = lambda *_: b''"
    )
    for args in ([], ["-json"], ["-changed"]):
        done = relaying(pet, blind).attempt("plan", "-detailed-exitcode", *args)
        assert done.exit_code == 2, done
        assert done.err.count("again without the provider relay: the error names random_uuid") == 1
        assert "Error" not in done.err + done.out
        assert "1 to add, 0 to change, 2 to destroy" in done.out


@pytest.mark.costly
def test_errors_are_terraforms_own(pet):
    pet.write('resource "random_pett" "a" {}\n')
    own, done = pet.attempt("plan"), relaying(pet).attempt("plan")
    assert "random_pet" in own.err.rpartition("Did you mean")[2]
    assert done.exit_code == 1
    assert done.err.count("Error:") == 1
    assert done.err.endswith(own.err)

    pet.write('resource "random_pet" "a" { lenght = random_seed }\n')
    own, done = pet.attempt("plan"), relaying(pet).attempt("plan")
    assert done.exit_code == 1
    assert was_relayed(done, "random")
    assert done.err.endswith(own.err)
    own, done = pet.attempt("plan", "-json"), relaying(pet).attempt("plan", "-json")
    messages = [[json.loads(line)["@message"] for line in d.out.splitlines()] for d in (own, done)]
    assert messages[0] == messages[1]


@pytest.mark.costly
@pytest.mark.opentofu
def test_the_plugin_decides_about_a_move_to_another_type(pet):
    """Terraform asks an unconfigured provider. None of ours accepts such a move."""
    pet.write(
        'resource "random_uuid" "a" {}\nmoved {\nfrom = random_pet.a\nto = random_uuid.a\n}\n'
    )
    own, done = pet.attempt("plan"), relaying(pet).attempt("plan")
    assert "Unable to Move Resource State" in own.err
    assert done.exit_code == 1
    assert was_relayed(done, "random")
    assert done.err.endswith(own.err)


@pytest.mark.costly
@pytest.mark.skipif("tofu" not in programs(), reason="tofu is not installed")
def test_an_encrypted_state_gets_the_whole_schema(backend, tmp_path):
    tofu = Terraform(tmp_path / "root", programs()["tofu"])
    tofu.point_at(backend.address)
    install_providers(tofu, "random")
    tofu.variables["TF_ENCRYPTION"] = """
        key_provider "pbkdf2" "k" { passphrase = "sixteen characters or more" }
        method "aes_gcm" "m" { keys = key_provider.pbkdf2.k }
        state { method = method.aes_gcm.m }
        plan { method = method.aes_gcm.m }
    """
    write_version(tofu, PET, 1)
    tofu("init")
    tofu.apply()
    tofu.write("")
    for args in (["plan", "-out=kl.plan"], ["show", "kl.plan"]):
        done = relaying(tofu).attempt(*args)
        assert was_relayed(done, "random"), done.err
        assert "2 to destroy" in done.out


@pytest.mark.costly
@pytest.mark.parametrize("name", CLOUDS)
def test_other_clouds(terraform, name):
    install_providers(terraform, name)
    terraform.write(CLOUDS[name] + CLOUDS[name].replace('"a" {', '"b" {\nlocaton = 1'))
    terraform("init")
    own, done = terraform.attempt("validate"), validating(terraform).attempt()
    assert "locaton" in own.err
    assert done.exit_code == 1
    assert was_relayed(done, name)
    assert done.err.endswith(own.err)
