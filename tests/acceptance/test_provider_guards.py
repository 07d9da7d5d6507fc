"""A scoped plan uses the provider configuration of the full plan, even if our analysis is wrong."""

import pytest

from tests.support.modules.scoped_plans import (
    UNTESTED_RELEASE,
    effects,
    full_plan,
    is_native,
    run,
    saved_plan,
    with_receipts,
    write_version,
)

pytestmark = pytest.mark.slow

BUILTIN = "terraform.io/builtin/terraform"
PROXY = """
provider "terraform" { alias = "dr" }
module "m" {
  source    = "./m"
  providers = { terraform.replica = terraform.dr }
}
-- m/main.tf --
provider "terraform" { alias = "replica" }
R "a" {
  provider = terraform.replica
  input    = {{1=>2}}
}
"""


def _requires(name, source=BUILTIN):
    return f'terraform {{\nrequired_providers {{\n{name} = {{ source = "{source}" }}\n}}\n}}\n'


def _call(name, providers=""):
    passed = f"providers = {{ {providers} }}\n" if providers else ""
    return f'module "{name}" {{\nsource = "./{name}"\n{passed}}}\n'


_A = 'R "a" { input = {{1=>2}} }\n'
_WEST = 'provider "terraform" { alias = "west" }\n'
WAYS = {
    "an empty block with an alias": PROXY,
    "an empty default block": _WEST
    + _call("m", "terraform = terraform.west")
    + f'-- m/main.tf --\nprovider "terraform" {{}}\n{_A}',
    "an empty block that is not passed": _call("m")
    + f'-- m/main.tf --\nprovider "terraform" {{}}\n{_A}',
    "inherited from a passed one": _WEST
    + _call("m", "terraform = terraform.west")
    + f"-- m/main.tf --\n{_call('n')}-- m/n/main.tf --\n{_A}",
    "another local name": _requires("tf")
    + 'provider "tf" { alias = "west" }\n'
    + _call("m", "own = tf.west")
    + f"-- m/main.tf --\n{_requires('own')}{_A}",
    "an override of providers": _WEST
    + _WEST.replace("west", "east")
    + _call("m", "terraform = terraform.west")
    + '-- override.tf --\nmodule "m" {\nproviders = { terraform = terraform.east }\n}\n'
    + f"-- m/main.tf --\n{_A}",
    "an override of provider": _WEST
    + _A
    + '-- override.tf --\nR "a" { provider = terraform.west }',
}


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("text", WAYS.values(), ids=WAYS)
def test_providers_are_resolved_as_terraform_does(terraform, text):
    with_receipts(terraform, text)
    assert is_native(run(terraform, "plan -changed -out=kl.plan").err)
    assert effects(saved_plan(terraform, "kl.plan")) == effects(full_plan(terraform)) != {}


def test_show_json_gives_no_false_provider_for_an_inherited_default(terraform):
    write_version(terraform, f"{_call('m')}-- m/main.tf --\n{_A}", 1)
    assert is_native(run(terraform, "plan -target=module.m", fault=UNTESTED_RELEASE).err)


@pytest.mark.costly
def test_an_untested_release_keeps_the_scope_with_an_empty_aliased_block(terraform):
    with_receipts(terraform, PROXY)
    notices = run(terraform, "plan -changed -explain", fault=UNTESTED_RELEASE).err
    assert "planned 1 of 2 blocks (native-slice)" in notices
    assert "is an untested release, so kl reads each plan through show -json" in notices
    assert "untested" not in run(terraform, "plan -changed -explain").err


@pytest.mark.costly
def test_an_untested_release_stores_a_newly_passed_provider(terraform):
    text = PROXY.replace("{{1=>2}}", "1").replace("terraform.dr", "terraform.{{dr=>west}}")
    with_receipts(terraform, _WEST + text)
    notices = run(terraform, "plan -changed", fault=UNTESTED_RELEASE).err
    assert is_native(notices)
    assert "another provider configuration for module.m.terraform_data.a" in notices


# The search for a provider block ends at a module's own block, even if that is empty.
STOPS_EARLY = """
from pyengine.client.configuration.graph.provider_graph import ProviderGraph
ProviderGraph._passed = lambda *_: None
"""
TLS = """
provider "tls" {
  alias = "dr"
  proxy { from_env = {{false=>true}} }
}
provider "tls" {
  alias = "unused"
  proxy { url = T.elsewhere.output }
}
R "elsewhere" { input = "http://127.0.0.1:9" }
module "m" {
  source    = "./m"
  providers = { tls.replica = tls.dr }
}
-- m/main.tf --
provider "tls" { alias = "replica" }
resource "tls_private_key" "a" {
  provider  = tls.replica
  algorithm = "ED25519"
}
"""


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_provider_block_that_was_cut_fails_if_it_is_used(terraform):
    with_receipts(terraform, TLS)
    notices = run(terraform, "plan -f m/main.tf", fault=STOPS_EARLY).err
    assert not is_native(notices, ["Terraform needs a provider block that kl left out"])
    # The right analysis sees the edit, and the block that is still cut does no harm.
    notices = run(terraform, "plan -changed -explain").err
    assert "module.m.tls_private_key.a: its configuration or an input changed" in notices
    assert "planned 1 of 3 blocks (native-slice)" in notices


@pytest.mark.costly
def test_another_provider_in_the_plan_means_the_fallback_and_no_receipts(terraform, backend):
    with_receipts(terraform, PROXY + 'R "b" { provider = terraform.replica }')
    count = "select count(*) from kl_internal.receipts where state_id = kl.state_id(%(name)s)"
    before = backend.server.rows(count, name=backend.name)
    notices = run(terraform, "plan -changed", fault=STOPS_EARLY).err
    assert not is_native(notices, [r'terraform_data.a uses provider\[".*"\].dr, where kl expected'])
    assert "no results were cached, because module.m.terraform_data.a uses" in notices
    assert backend.server.rows(count, name=backend.name) == before


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("scope", ["-changed", "-target=T.a"])
def test_an_apply_stores_a_new_provider(terraform, backend, scope):
    """The old configuration could otherwise never be deleted."""
    text = _WEST + _WEST.replace("west", "east") + 'R "a" { provider = terraform.{{west=>east}} }'
    with_receipts(terraform, text)
    for _ in range(2):  # the block gets no receipt
        notices = run(terraform, f"plan {scope} -detailed-exitcode").err
        assert "another provider configuration for terraform_data.a" in notices
    assert is_native(run(terraform, f"apply {scope}").err)
    (stored,) = (each for each in backend.get().json()["resources"] if each["name"] == "a")
    assert stored["provider"] == f'provider["{BUILTIN}"].east'
    assert "another provider" not in run(terraform, f"plan {scope}").err
