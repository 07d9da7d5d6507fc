"""kl refresh in a root module takes provider blocks and ignore_changes from the configuration."""

import json
import shutil
from pathlib import Path

import msgpack
import pytest

from tests.provider_stub.install import install_stub
from tests.support.clouds.cloud import find_mirror
from tests.support.clouds.refreshing import PROVIDER, SCHEMA, SOURCE, Refreshing, thing, widget
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import OLD_BINARIES, Folders, programs
from tests.support.states.documents import instance, state

pytestmark = pytest.mark.slow

BINARIES = [
    *(pytest.param(program, id=name) for name, program in programs().items()),
    *(pytest.param(program, id=f"old-{Path(program[0]).name}") for program in OLD_BINARIES),
]


def _text(name, **flags):
    return {"name": name, "type": "string", "optional": True, **flags}


def _block(name, nesting, *attributes, blocks=()):
    block = {"attributes": list(attributes), "block_types": list(blocks)}
    return {"type_name": name, "nesting": nesting, "block": block}


ARGUMENTS = {
    "block": {
        "attributes": [_text("region"), _text("token", sensitive=True)],
        "block_types": [
            _block("assume", "LIST", _text("role"), blocks=[_block("tag", "LIST", _text("name"))]),
            _block("proxy", "SINGLE", _text("url")),
        ],
    }
}
SETTINGS = (
    f'terraform {{\n  required_providers {{\n    widget = {{ source = "{SOURCE}" }}\n  }}\n}}\n'
)
BLOCKS = """
variable "token" { sensitive = true }
variable "region" { default = "eu" }
variable "roles" { type = map(list(string)) }
variable "unused" {}
variable "given_but_unused" {}
variable "unused_default" { default = 1 }

provider "widget" {
  region = var.region
  token  = "x-${var.token}"
  assume { role = "first" }
  dynamic "assume" {
    for_each = var.roles
    iterator = role
    content {
      role = <<-EOT
        "${role.key}" }
      EOT
      dynamic "tag" {
        for_each = toset(role.value)
        content { name = "${role.key}-${tag.key}" }
      }
    }
  }
  assume { role = "last" }
  dynamic "proxy" {
    for_each = []
    content { url = "never" }
  }
}
provider "widget" {
  alias  = "not_in_the_state"
  region = var.unused
}
"""
CONTENT = {"url": 'say "${upper("${proxy.value}")}"'}
IN_JSON = {"alias": "json", "dynamic": {"proxy": {"for_each": ["p"], "content": CONTENT}}}
EMPTY = {"region": None, "token": None, "assume": [], "proxy": None}


def _prepare(terraform, backend, text, *resources, **scenario):
    """Return the stub provider of an initialized root module whose state has some resources."""
    at = Refreshing(backend.server.database, terraform.folder.parent / "mirror", backend.name)
    at.provider(tls=True, provider_schema=ARGUMENTS, **scenario)
    if resources:
        assert backend.post(state(1, *resources)).is_success
    terraform.find_providers_in(at.mirror)
    terraform.write(SETTINGS + text)
    terraform("init")
    return at


def _refresh(terraform, *words):
    done = kl(terraform).attempt("refresh", "-json", *words)
    assert done.out, done.err
    result = json.loads(done.out)
    assert done.exit_code == bool(result["failures"]), done
    return result


def _configs(at):
    sent = [msgpack.unpackb(bytes.fromhex(call["config"])) for call in at.calls("Configure")]
    return sorted(sent, key=lambda config: config["region"] or "")


def _warnings(result):
    return {warning["code"]: warning["message"] for warning in result["warnings"]}


@pytest.mark.parametrize("program", BINARIES)
def test_provider_blocks_need_no_setup(program, backend, tmp_path):
    terraform = Folders(tmp_path, program)(backend)
    terraform.write(json.dumps({"provider": {"widget": IN_JSON}}), "more.tf.json")
    terraform.write('roles = { a = ["y", "x"], b = [] }\nunused_default = 2', "prod.tfvars")
    at = _prepare(terraform, backend, BLOCKS, widget("a"), widget("b", provider=f"{PROVIDER}.json"))
    flags = ("-var-file=prod.tfvars", "-var", "token=s3cret", "-var=given_but_unused=1")
    result = _refresh(terraform, *flags)
    assert result["failures"] == []
    roles = [
        {"role": "first", "tag": []},
        {"role": '"a" }\n', "tag": [{"name": "a-x"}, {"name": "a-y"}]},
        {"role": '"b" }\n', "tag": []},
        {"role": "last", "tag": []},
    ]
    assert _configs(at) == [
        EMPTY | {"proxy": {"url": 'say "P"'}},
        EMPTY | {"region": "eu", "token": "x-s3cret", "assume": roles},
    ]
    assert "the default of var.region;" in _warnings(result)["variable_defaults"]
    assert "s3cret" not in str(result)
    assert backend.server.call("provider_configs", state=backend.name) == []
    assert list(terraform.folder.glob(".terraform/kl/run-*")) == []


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_block_that_cannot_be_evaluated_is_not_configured(terraform, backend):
    text = """
variable "missing" {}
variable "short" {
  ephemeral = true
  sensitive = true
}
resource "terraform_data" "old" { input = "pending" }
resource "terraform_data" "new" {}
provider "widget" { region = var.missing }
provider "widget" {
  alias  = "unknown"
  region = terraform_data.new.id
}
provider "widget" {
  alias  = "good"
  region = terraform_data.old.output
  token  = var.short
}
"""
    terraform.apply('resource "terraform_data" "old" { input = "applied" }')
    document = backend.get().json()
    document["serial"] += 1
    aliased = (widget(name, provider=f"{PROVIDER}.{name}") for name in ("unknown", "good", "gone"))
    document["resources"] += [widget("default"), *aliased]
    assert backend.post(document).is_success
    at = _prepare(terraform, backend, text)
    result = _refresh(terraform, "-var=short=lived")
    assert _configs(at) == [EMPTY | {"region": "applied", "token": "lived"}]
    failures = {each["address"].partition(".")[2]: each["message"] for each in result["failures"]}
    assert failures.keys() == {"default", "unknown", "gone"}
    assert "No value for required variable" in failures["default"]
    assert "region is known only after an apply" in failures["unknown"]
    assert "the configuration has no such provider block" in failures["gone"]

    terraform.write('provider "widget" {', "broken.tf")
    result = _refresh(terraform)
    assert (len(result["failures"]), _configs(at)) == (4, [])
    assert "broken.tf:1 cannot be read" in result["failures"][0]["message"]


@pytest.mark.costly
def test_blocks_that_need_modules_and_other_providers(terraform, backend, tmp_path):
    source = "registry.terraform.io/hashicorp"
    mirror = find_mirror("hashicorp/local", "hashicorp/random")
    if mirror is None:
        pytest.skip("KL_TEST_PROVIDER_MIRROR names no folder with local and random")
    for name in ("local", "random"):
        shutil.copytree(mirror / source / name, tmp_path / "mirror" / source / name)
    inner = {
        "variable": {"token": {"ephemeral": True, "sensitive": False}},
        "output": {"token": {"value": "${upper(var.token)}", "ephemeral": True}},
    }
    terraform.write(json.dumps(inner), "m/main.tf.json")
    terraform.write("ap", "region.txt")
    text = """
data "local_file" "region" { filename = "region.txt" }
ephemeral "random_password" "p" { length = 8 }
module "m" {
  source = "./m"
  token  = "t0p"
}
provider "widget" {
  region = data.local_file.region.content
  token  = module.m.token
}
provider "widget" {
  alias = "b"
  token = ephemeral.random_password.p.result
}
"""
    at = _prepare(terraform, backend, text, widget("a"), widget("b", provider=f"{PROVIDER}.b"))
    assert _refresh(terraform)["failures"] == []
    by_terraform, by_kl = _configs(at)
    assert len(by_terraform["token"]) == 8
    assert by_kl == EMPTY | {"region": "ap", "token": "T0P"}


@pytest.mark.costly
def test_a_stored_configuration_wins(terraform, backend):
    at = _prepare(terraform, backend, 'provider "widget" { region = "eu" }', widget("a"))
    kl(terraform)("provider", "configure", "-from", ".")
    assert _refresh(terraform)["warnings"] == []
    terraform.write(SETTINGS + 'provider "widget" { region = "us" }')
    assert "another value for region;" in _warnings(_refresh(terraform))["provider_config_differs"]
    terraform.write(SETTINGS + 'variable "x" {}\nprovider "widget" { region = var.x }')
    assert "not compared" in _warnings(_refresh(terraform))["provider_config_differs"]
    assert [config["region"] for config in _configs(at)] == ["eu"] * 3


@pytest.mark.costly
def test_a_slice_refreshes_only_its_objects_and_ignore_changes(terraform, backend):
    other = widget("theirs", provider='provider["registry.terraform.io/acme/absent"]')
    assert backend.post(state(1, widget("mine"), widget("next"), other)).is_success
    text = (
        'provider "widget" { region = "eu" }\n'
        'resource "widget_thing" "%s" {\n  lifecycle { ignore_changes = all }\n}'
    )
    for name in ("mine", "next"):
        terraform.use(backend.slice(name, f"widget_thing.{name}").address)
        _prepare(terraform, backend, text % name)
        result = _refresh(terraform, *([backend.name] if name == "next" else []))
        assert (result["slice"], result["resources_checked"], result["failures"]) == (name, 1, [])
    rules = backend.server.call("list_drift_rules", state=backend.name)
    assert [rule["address"] for rule in rules] == ["widget_thing.mine", "widget_thing.next"]


@pytest.mark.costly
def test_ignore_changes(terraform, backend):
    text = """
resource "widget_thing" "a" {
  lifecycle {
    ignore_changes = [
      size, # secret
      labels["a, b"],
    ]
  }
}
resource "widget_thing" "b" {
  lifecycle { ignore_changes = [size] }
}
resource "widget_thing" "gone" {
  lifecycle { ignore_changes = all }
}
module "m" {
  source   = "./m"
  for_each = toset(["k"])
}
"""
    inner = {"widget_thing": {"c": {"lifecycle": {"ignore_changes": ['labels["x"]']}}}}
    terraform.write(json.dumps({"resource": inner}), "m/main.tf.json")
    terraform.write(SETTINGS, "m/settings.tf")
    labels = {"name": "labels", "type": ["map", "string"], "optional": True}
    schema = SCHEMA | {"block": {"attributes": [*SCHEMA["block"]["attributes"], labels]}}
    found = {
        "a": thing("a", size=2, labels={"a, b": "1"}),
        "b": thing("b", size=2, tags=["other"], labels=None),
        "c": thing("c", labels={"x": "1"}),
        "gone": None,
    }
    stored = [widget(name, instance(thing(name, labels=None), schema_version=1)) for name in found]
    stored[2]["module"] = 'module.m["k"]'
    reads = {name: {"new_state_json": value} for name, value in found.items()}
    at = _prepare(terraform, backend, text, *stored, schema=schema, reads_by_id=reads)

    def kinds(result):
        return {each["address"].rpartition(".")[2]: each["kind"] for each in result["changes"]}

    expected = {"a": "ignored", "b": "changed", "c": "ignored", "gone": "deleted"}
    assert kinds(_refresh(terraform, "-dry-run")) == expected
    assert backend.server.call("list_drift_rules", state=backend.name) == []
    assert kinds(_refresh(terraform)) == expected
    assert at.drift().keys() == {"widget_thing.b", "widget_thing.gone"}

    # Elsewhere the record applies, and b is no news although its other change is still open.
    found["a"]["size"] = found["b"]["size"] = 3
    elsewhere = Refreshing(backend.server.database, at.mirror.with_name("other"), backend.name)
    install_stub(elsewhere.mirror, {"schema": schema, "reads_by_id": reads})
    assert [change.kind for change in elsewhere.refresh().changes] == ["ignored", "ignored"]
    assert "widget_thing.b" in at.drift()

    terraform.write(SETTINGS + text.replace("size, # secret", ""))
    _refresh(terraform)
    assert "widget_thing.a" in at.drift()


@pytest.mark.costly
@pytest.mark.parametrize("program", BINARIES)
def test_the_plan_stays_empty(program, backend, tmp_path):
    mirror = find_mirror("hashicorp/random", "hashicorp/local", "hashicorp/tls")
    if mirror is None:
        pytest.skip("KL_TEST_PROVIDER_MIRROR names no folder with random, local and tls")
    terraform = Folders(tmp_path, program)(backend)
    terraform.find_providers_in(mirror)
    sources = {
        name: {"source": f"registry.terraform.io/hashicorp/{name}"}
        for name in ("random", "local", "tls")
    }
    terraform.write(json.dumps({"terraform": {"required_providers": sources}}), "sources.tf.json")
    terraform.write("""
resource "random_password" "p" {
  length  = 8
  keepers = { hidden = sensitive("x"), plain = "y" }
}
resource "tls_private_key" "k" { algorithm = "ED25519" }
resource "local_file" "f" {
  filename = "f.txt"
  content  = random_password.p.result
}
resource "terraform_data" "follows" {
  lifecycle { replace_triggered_by = [tls_private_key.k] }
}
""")
    terraform("init")
    terraform.apply()
    before = backend.get().json()
    result = _refresh(terraform)
    assert (result["resources_checked"], result["changes"], result["warnings"]) == (3, [], [])
    assert backend.get().json() == before
    terraform("plan", "-detailed-exitcode")


@pytest.mark.costly
def test_no_plan_classifies_findings_in_another_account(terraform, backend):
    def group(account, size):
        return thing("a", size=size, arn=f"arn:aws:logs:eu:{account * 12}:a")

    def cloud(*read):
        arn = {"name": "arn", "type": "string", "computed": True}
        schema = SCHEMA | {"block": {"attributes": [*SCHEMA["block"]["attributes"], arn]}}
        return {"schema": schema, "reads_by_id": {"a": {"new_state_json": group(*read)}}}

    stored = widget("a", instance(group("1", 1), schema_version=1))
    at = _prepare(terraform, backend, 'resource "widget_thing" "a" {}', stored, **cloud("1", 2))
    at.refresh()  # outside the root module, so its finding awaits a plan
    query = "select * from kl_internal.drift where state_id = kl.state_id(%(name)s) order by id"
    before = backend.server.rows(query, name=backend.name)
    assert before

    at.provider(tls=True, provider_schema=ARGUMENTS, **cloud("2", 3))
    (terraform.folder / ".terraform.lock.hcl").unlink()  # the stub has another checksum now
    terraform("init")
    assert [each["code"] for each in _refresh(terraform)["failures"]] == ["provider_wrong_account"]
    assert backend.server.rows(query, name=backend.name) == before
