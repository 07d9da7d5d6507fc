"""kl records what a configuration reads, and a plan names the readers of the outputs it changes."""

from dataclasses import replace

import pytest

from tests.support.clouds.relay import relaying, was_relayed
from tests.support.modules.scoped_plans import install_providers, kl, run, write_version
from tests.support.modules.terraform import without_times
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import resource, state

pytestmark = pytest.mark.slow

REMOTE = "data.terraform_remote_state"
OUTPUTS = {name: {"value": name, "type": "string"} for name in "abc"}
MASKED = (
    "select name from kl.resources where state_name = %(name)s and type = 'terraform_data'"
    " and attributes::text ~ 'sensitive value' order by name"
)


def source(name, address, more=""):
    config = f'backend = "http"\nconfig = {{ address = {address} }}'
    return f'data "terraform_remote_state" "{name}" {{\n{more}\n{config}\n}}\n'


def reads(backend):
    rows = backend.rows(
        "select address, reads_state, outputs from kl.remote_state_reads"
        " where state_name = %(name)s"
    )
    assert len(rows) == len({row[0] for row in rows})
    return {address: (name, outputs) for address, name, outputs in rows}


@pytest.fixture
def hubs(service):
    made = service.backend(), service.backend()
    for each in made:
        each.post(state(1, outputs=OUTPUTS)).raise_for_status()
    return made


@pytest.mark.parametrize("scope", [pytest.param("-changed", marks=pytest.mark.opentofu), ""])
def test_an_apply_records_evaluated_addresses(terraform, backend, hubs, scope):
    one, two = (each.name for each in hubs)
    text = f"""
locals {{ base = "{backend.server.url}/v1/states" }}
R "idle" {{}}
{source("each", '"${local.base}/${each.value}"', f'for_each = {{ x = "{one}", "ü" = "{two}" }}')}
R "a" {{ input = [{REMOTE}.each["x"].outputs.a, "{{{{1=>2}}}}"] }}
module "m" {{
source = "./m"
count = {{{{2=>1}}}}
url = format("%s/%s", local.base, "{{{{{one}=>{two}}}}}")
}}
-- m/main.tf --
variable "url" {{}}
{source("net", "var.url", "count = 1")}
R "b" {{ input = {REMOTE}.net[0].outputs.{{{{b=>c}}}} }}
"""
    kept = {f'{REMOTE}.each["x"]': (one, ["a"]), f'{REMOTE}.each["ü"]': (two, ["a"])}
    first, second = (f"module.m[{index}].{REMOTE}.net[0]" for index in (0, 1))
    write_version(terraform, text, 1)
    run(terraform, f"apply -auto-approve {scope}")
    assert reads(backend) == kept | {first: (one, ["b"]), second: (one, ["b"])}
    run(terraform, f"plan {scope}")
    write_version(terraform, text, 2)
    run(terraform, f"plan {scope}")
    assert second in reads(backend), "a plan with changes records nothing"
    done = run(terraform, f"apply -auto-approve {scope}")
    assert ("(scoped plan)" in done.err) == bool(scope)
    assert reads(backend) == kept | {first: (two, ["c"])}


@pytest.mark.parametrize("scope", ["-changed", ""])
def test_an_empty_plan_records_and_removes_reads(terraform, backend, hubs, scope):
    """As after a migration: the state has a data source with another address, or none."""
    terraform.apply(source("net", f'"{hubs[0].address}"') + 'resource "terraform_data" "a" {}')
    assert reads(backend) == {f"{REMOTE}.net": (hubs[0].name, None)}
    text = source("net", f'"{hubs[1].address}"') + source(
        "secret", f'sensitive("{hubs[0].address}")'
    )
    terraform.write(
        f'{text}locals {{ a = {REMOTE}.net.outputs.a }}\nresource "terraform_data" "a" {{}}'
    )
    assert "No changes" in run(terraform, f"plan {scope}").out
    assert reads(backend) == {
        f"{REMOTE}.net": (hubs[1].name, ["a"]),
        f"{REMOTE}.secret": (hubs[0].name, []),
    }
    terraform.write('resource "terraform_data" "a" {}')
    run(terraform, f"plan {scope}")
    assert (reads(backend), backend.versions()) == ({}, 1)


@pytest.mark.costly
@pytest.mark.parametrize("protocol", ["state-engine", "http"])
def test_a_scoped_apply_keeps_other_reads(terraform, backend, hubs, protocol):
    terraform.variables["KL_PROTOCOL"] = protocol
    for name, hub in zip("ab", hubs, strict=True):
        uses = f'resource "terraform_data" "{name}" {{ input = {REMOTE}.{name}.outputs.{name} }}'
        terraform.write(source(name, f'"{hub.address}"') + uses, f"{name}.tf")
    run(terraform, "apply -auto-approve -f a.tf")
    first = {f"{REMOTE}.a": (hubs[0].name, ["a"])}
    assert reads(backend) == first
    (terraform.folder / "a.tf").unlink()  # a colleague's checkout
    run(terraform, "plan -target T.b -out saved")
    assert reads(backend) == first
    run(terraform, "apply saved")
    assert reads(backend) == first | {f"{REMOTE}.b": (hubs[1].name, ["b"])}


@pytest.mark.costly
def test_an_unused_output_masks_nothing_until_plain_terraform_writes(terraform, backend, service):
    hub = service.backend()
    user = {"value": "postgres", "type": "string", "sensitive": True}
    hub.post(state(1, outputs=OUTPUTS | {"user": user})).raise_for_status()
    terraform.write(source("db", f'"{hub.address}"') + f"locals {{ a = {REMOTE}.db.outputs.a }}")
    for name, scope in (("changed", "-changed"), ("file", "-f file.tf"), ("whole", "")):
        terraform.write(
            f'resource "terraform_data" "{name}" {{ input = "postgres" }}', f"{name}.tf"
        )
        run(terraform, f"apply -auto-approve {scope}")
        assert backend.rows(MASKED) == []
    terraform.write('resource "terraform_data" "plain" { input = "mysql" }', "plain.tf")
    terraform("apply", "-auto-approve")
    assert backend.rows(MASKED) == [("changed",), ("file",), ("whole",)]


@pytest.mark.costly
def test_a_whole_apply_uses_each_output_only_in_its_own_state(terraform, backend, service):
    db, ci = service.backend(), service.backend()
    for hub, is_sensitive in ((db, True), (ci, False)):
        user = {"value": "postgres", "type": "string", "sensitive": is_sensitive}
        hub.post(state(1, outputs=OUTPUTS | {"user": user})).raise_for_status()
    values = f"[{REMOTE}.db.outputs.a, {REMOTE}.ci.outputs.user]"
    uses = f'resource "terraform_data" "uses" {{ input = {values} }}'
    terraform.write(source("db", f'"{db.address}"') + source("ci", f'"{ci.address}"') + uses)
    run(terraform, "apply -auto-approve -changed")
    declined = f'resource "terraform_data" "a" {{ input = {REMOTE}.db.outputs.user }}'
    terraform.write(declined, "a.tf")
    run(terraform, "apply -input=false", code=1)
    assert reads(backend)[f"{REMOTE}.db"] == (db.name, ["a"])
    terraform.write('resource "terraform_data" "a" { input = "postgres" }', "a.tf")
    run(terraform, "apply -auto-approve")
    assert backend.rows(MASKED) == []


@pytest.mark.parametrize("plan_file", ["", "saved"])
def test_a_new_use_is_masked_even_if_the_apply_fails(terraform, backend, service, plan_file):
    hub = service.backend()
    user = {"value": "postgres", "type": "string", "sensitive": True}
    hub.post(state(1, outputs=OUTPUTS | {"user": user})).raise_for_status()
    terraform.write(source("db", f'"{hub.address}"') + f"locals {{ a = {REMOTE}.db.outputs.a }}")
    run(terraform, "apply -auto-approve -changed")
    fails = 'provisioner "local-exec" { command = "false" }'
    text = f'resource "terraform_data" "new" {{\ninput = {REMOTE}.db.outputs.user\n{fails}\n}}'
    terraform.write(text, "new.tf")
    if plan_file:
        terraform("plan", f"-out={plan_file}")
        terraform.write("", "new.tf")
    run(terraform, f"apply -auto-approve {plan_file}", code=1)
    assert backend.rows(MASKED) == [("new",)]


@pytest.mark.costly
def test_a_failed_apply_adds_reads_and_removes_none(terraform, backend, hubs):
    fails = 'provisioner "local-exec" { command = "false" }'
    terraform.apply('resource "terraform_data" "a" {}')
    terraform.write(source("old", f'"{hubs[0].address}"') + 'resource "terraform_data" "a" {}')
    run(terraform, "apply -auto-approve -changed")
    text = f'resource "terraform_data" "b" {{\ninput = {REMOTE}.new.outputs.b\n{fails}\n}}\n'
    terraform.write(
        source("new", f'"{hubs[1].address}"') + text + 'resource "terraform_data" "a" {}'
    )
    run(terraform, "apply -auto-approve -changed", code=1)
    assert reads(backend)[f"{REMOTE}.new"] == (hubs[1].name, ["b"])
    assert f"{REMOTE}.old" in reads(backend)


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_plan_names_the_readers_that_its_token_sees(newest_cluster, folder):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        server.client.headers["Authorization"] = f"Bearer {Guarded(server).token('admin')}"

        def root(backend, text, *grants):
            (made,) = server.call("create_token", name="ci", grants=grants)
            terraform = folder(backend)
            terraform.variables.update(TF_HTTP_USERNAME="ci", TF_HTTP_PASSWORD=made["token"])
            terraform.write(text)
            return terraform

        def grant(prefix, *permissions, **limits):
            return {"state_prefix": prefix, "permissions": permissions, **limits}

        hub = server.backend("global/net")
        hub.post(state(1, outputs=OUTPUTS))
        team = server.backend("apps/big")
        team.post(state(1, resource("a")))
        for backend, value in (
            (server.backend("apps/web"), "outputs.a"),
            (server.backend("apps/all"), "outputs"),
            (server.backend("apps/calm"), "outputs.c"),
            (server.backend("vault/keys"), "outputs.a"),
            (team.slice("team", "terraform_data.mine"), "outputs.b"),
        ):
            uses = f'resource "terraform_data" "mine" {{ input = {REMOTE}.net.{value} }}'
            own = grant(backend.name, "state:read", "state:write", slice=backend.slice_name or None)
            text = source("net", f'"{hub.address}"') + uses
            reader = root(backend, text, own, grant("global/", "outputs:read"))
            run(reader, "apply -auto-approve -changed")

        text = 'output "b" { value = "new" }\noutput "c" { value = "c" }\noutput "d" { value = 1 }'
        producer = root(hub, text, grant("global/", "state:read"), grant("apps/", "state:view"))
        for line in ("plan -changed -summary summary.md", "plan -lock=false"):
            done = run(producer, line)
            assert [each for each in done.err.splitlines() if ": state apps/" in each] == [
                "kl: state apps/big?slice=team reads the changed output b",
                "kl: warning: state apps/web reads the removed output a",
                "kl: state apps/all may read the removed output a, the changed output b",
            ]
            assert "Saved the plan" not in done.out
        assert "apps/web reads" in (producer.folder / "summary.md").read_text()

        run(root(hub, text, grant("global/", "state:read", "state:write")), "apply -auto-approve")
        assert "3 outputs" in run(producer, "history").out

        web = server.backend("apps/web")
        text = 'resource "terraform_data" "mine" { input = "a" }'
        done = run(root(web, text, grant("apps/", "state:read")), "plan -changed")
        assert "No changes" in done.out
        assert "record" not in done.err
        assert reads(web) == {f"{REMOTE}.net": ("global/net", ["a"])}


def _by_hand(program):
    """Return a program that runs as in a terminal, where Terraform prints its hints."""
    return replace(program, program=("env", "-u", "TF_IN_AUTOMATION", *program.program))


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_relayed_plan_records_and_prints_what_terraform_does(terraform, backend, hubs):
    def write(output, length):
        uses = f"length = {length} * length({REMOTE}.net.outputs.{output})"
        terraform.write(
            source("net", f'"{hubs[0].address}"') + f'resource "random_pet" "a" {{\n{uses}\n}}'
        )

    def both(*args):
        own, done = (_by_hand(p).attempt("plan", *args) for p in (terraform, relaying(terraform)))
        assert was_relayed(done, "random"), done.err
        assert done.exit_code == own.exit_code
        return without_times(own.out), without_times(done.out)

    install_providers(terraform, "random")
    write("a", 2)
    terraform("init")
    relaying(terraform)("apply", "-auto-approve")
    assert reads(backend) == {f"{REMOTE}.net": (hubs[0].name, ["a"])}
    write("b", 2)
    own, ours = both("-detailed-exitcode")
    assert ours == own
    assert reads(backend) == {f"{REMOTE}.net": (hubs[0].name, ["b"])}
    write("c", 3)
    own, ours = both("-json", "-detailed-exitcode")
    assert ours == own
    own, ours = both("-no-color")
    assert ours.strip() == own.rpartition("\n─")[0].strip(), "only the hint about -out is missing"


def test_a_plan_says_where_it_generated_configuration(terraform, hubs):
    imports = 'import {\nto = terraform_data.a\nid = "a"\n}\n'
    terraform.write(source("net", f'"{hubs[0].address}"') + imports)
    terraform.variables["TF_CLI_ARGS_plan"] = "-generate-config-out=made.tf"
    done = _by_hand(kl(terraform)).attempt("plan")
    assert done.exit_code == 0
    assert "the generated configuration is in made.tf" in done.err


@pytest.mark.costly
def test_a_failure_to_record_keeps_the_exit_status(terraform, hubs):
    terraform.apply(source("net", f'"{hubs[0].address}"') + f"locals {{ net = {REMOTE}.net }}")
    fault = "from pyengine.client.planning.records import state_reads; state_reads._describe = None"
    for line in ("apply -auto-approve", "plan", "plan -changed"):
        done = run(terraform, line, fault=fault)
        assert "cannot tell which outputs" in done.err
