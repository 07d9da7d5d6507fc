"""The whole address of a sliced state takes no apply, and serves no disputed output."""

import pytest

from tests.support.modules.scoped_plans import inputs, kl, run, write_version
from tests.support.states.documents import lock_info, output, resource, state

READER = """
data "terraform_remote_state" "shop" {
  backend = "http"
  config  = { address = "ADDRESS" }
}
output "read" { value = VALUE }
"""
REFUSAL = "append ?slice=rest"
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


def test_only_an_export_is_served_while_the_values_differ(shop):
    def head():
        [row] = shop.server.call("state_heads", states=[shop.name], outputs=True)
        return row["outputs"]

    assert "different values for the output vpc" in shop.get().json()["message"]
    assert head() is None
    assert values(shop.get("current")) == {"vpc": "of rest", "zone": "a"}

    save(shop.slice("net"), {"vpc": output("of rest")})
    assert values(shop.get()) == {"vpc": "of rest", "zone": "a"}
    assert head().keys() == {"vpc", "zone"}


def test_only_the_lock_of_an_apply_is_refused(shop):
    refusal = shop.lock(lock_info("apply")).json()["ID"]
    assert REFUSAL in refusal
    # With those blocks, the next apply would create their objects a second time.
    assert "remove the blocks that belong to other slices" in refusal
    for operation in ("OperationTypePlan", "state-mv", "state-push"):
        lock = lock_info("other", operation)
        assert shop.lock(lock).status_code == 200
        shop.unlock(lock).raise_for_status()


@pytest.mark.variant
def test_the_whole_address_works_again_without_named_slices(shop):
    save(shop.slice("net"), {"own": output("of net")})
    save(shop.slice("rest"), {"own": output("of rest")})
    shop.server.call("delete_slice", state=shop.name, slice="net")
    assert shop.get().status_code == 200
    assert shop.lock(lock_info("apply")).status_code == 200
    shop.unlock(lock_info("apply")).raise_for_status()


@pytest.mark.slow
def test_a_reader_does_not_take_its_default(terraform, shop):
    terraform.write(reader(shop.address, f'try({OUTPUTS}.vpc, "default")'))
    refused = kl(terraform).attempt("plan")
    assert refused.exit_code == 1
    assert "different values for an output" in " ".join(refused.err.split())
    terraform.write(reader(f"{shop.address}?slice=net", f"{OUTPUTS}.vpc"))
    assert '"of net"' in kl(terraform)("plan")


@pytest.mark.slow
def test_every_apply_is_refused_until_the_address_has_its_slice(terraform, backend):
    text = 'R "app" { input = "{{old=>new}}" } \n{{R "vpc" { input = "kept" } =>}}'
    write_version(terraform, text, 1)
    terraform.apply()
    backend.slice("net", "terraform_data.vpc")
    write_version(terraform, text, 2)
    run(terraform, "plan -target terraform_data.app -out=tfplan")

    attempts = [terraform.attempt("apply", argument) for argument in ("-auto-approve", "tfplan")]
    attempts += [
        kl(terraform).attempt("apply", "-auto-approve", *flags.split())
        for flags in ("-lock=false", "-changed", "-f main.tf", "tfplan")
    ]
    for attempt in attempts:
        assert attempt.exit_code == 1
        assert REFUSAL in " ".join(attempt.err.split())

    terraform.point_at(backend.slice("rest").address)
    terraform("init", "-reconfigure")
    run(terraform, "apply -f main.tf -auto-approve")
    assert inputs(backend) == {"app": "new", "vpc": "kept"}
