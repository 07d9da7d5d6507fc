"""terraform_remote_state never gets one slice's value as that of the whole state."""

import pytest

from tests.support.documents import output, resource, state
from tests.support.scoped_plans import kl

READER = """
data "terraform_remote_state" "shop" {
  backend = "http"
  config  = { address = "ADDRESS" }
}
output "read" { value = VALUE }
"""
OUTPUTS = "data.terraform_remote_state.shop.outputs"


@pytest.fixture
def shop(service):
    """Return a state whose slices rest and net have different values for the output vpc."""
    whole = service.backend()
    outputs = {"vpc": output("of rest"), "zone": output("a")}
    whole.post(state(1, resource("vpc", module="module.net"), outputs=outputs)).raise_for_status()
    save(whole.slice("net", "module.net"), {"vpc": output("of net")})
    yield whole
    whole.delete()  # other tests run kld doctor on this database


def save(part, outputs):
    document = part.get().json()
    part.post(document | {"serial": document["serial"] + 1, "outputs": outputs}).raise_for_status()


def values(response):
    return {name: body["value"] for name, body in response.json()["outputs"].items()}


def reader(address, value):
    return READER.replace("ADDRESS", address).replace("VALUE", value)


def test_only_terraform_lacks_the_output_and_only_while_the_values_differ(shop):
    def head():
        [row] = shop.server.call("state_heads", states=[shop.name], outputs=True)
        return row["outputs"].keys()

    assert values(shop.get()) == {"zone": "a"}
    assert head() == {"zone"}
    assert values(shop.get("current")) == {"vpc": "of rest", "zone": "a"}

    save(shop.slice("net"), {"vpc": output("of rest")})
    assert values(shop.get()) == {"vpc": "of rest", "zone": "a"}
    assert head() == {"vpc", "zone"}


def test_an_upload_of_the_whole_state_keeps_the_omitted_output(shop):
    assert shop.post(shop.get().json()).json()["outcome"] == "unchanged"
    save(shop, {})
    assert values(shop.slice("rest").get()) == {"vpc": "of rest"}
    save(shop, {"vpc": output("edited")})
    assert values(shop.slice("rest").get()) == {"vpc": "edited"}
    assert values(shop.slice("net").get()) == {"vpc": "of net"}


@pytest.mark.slow
def test_a_reader_of_the_output_fails(terraform, shop):
    terraform.write(reader(shop.address, f"{OUTPUTS}.vpc"))
    assert "Unsupported attribute" in terraform.attempt("plan").err

    terraform.write(reader(shop.address, f'try({OUTPUTS}.vpc, "default")'))
    refused = kl(terraform).attempt("apply", "-auto-approve")
    assert refused.exit_code == 1
    assert "whose slices have different values for the output vpc" in refused.err

    terraform.write(reader(shop.address, f"{OUTPUTS}.zone"))
    assert '"a"' in kl(terraform)("plan")
    terraform.write(reader(f"{shop.address}?slice=net", f"{OUTPUTS}.vpc"))
    assert '"of net"' in kl(terraform)("plan")


@pytest.mark.costly
def test_terraform_works_on_the_whole_state(folder, shop):
    terraform = folder(shop)
    terraform("state", "rm", "module.net")
    assert values(shop.slice("rest").get()) == {"vpc": "of rest", "zone": "a"}

    terraform.apply('output "vpc" { value = "plain" }')
    assert values(shop.slice("rest").get()) == {"vpc": "plain"}
    for flags in ([], ["-changed"], ["-f", "main.tf"]):
        terraform.write(f'output "vpc" {{ value = "kl {len(flags)}" }}')
        kl(terraform)("apply", "-auto-approve", *flags)
        assert values(shop.slice("rest").get()) == {"vpc": f"kl {len(flags)}"}
