"""What Terraform does with the token that kl gives it."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import resource, state

REFUSED = "would send your token to the untrusted server that"
UNSURE = "would send your token to another server in data.terraform_remote_state.dns"
RESOURCE = 'resource "terraform_data" "a" {}\n'


@pytest.fixture(scope="module")
def guarded(newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        made = Guarded(server)
        server.client.headers["Authorization"] = f"Bearer {made.token('admin')}"
        server.backend("dns").post(state(1, resource("a"))).raise_for_status()
        yield made


@pytest.fixture
def other():
    """The URL of another team's backend, and the credentials that it has received."""
    received = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            received.append(self.headers.get("Authorization"))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(state(1)).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"http://127.0.0.1:{server.server_port}/v1/states/dns", received
        server.shutdown()


@pytest.fixture
def root(guarded, folder):
    """kl in a root module, with only KL_TOKEN."""
    made = kl(folder(guarded.server.backend()))
    made.variables["KL_TOKEN"] = guarded.token("state:read", "state:write")
    return made


def reader(config):
    return f"""data "terraform_remote_state" "dns" {{
      backend = "http"
      config  = {config}
    }}\n"""


def assert_refused(root, received, *words):
    done = root.attempt(*words)
    assert REFUSED in " ".join((done.out + done.err).split())
    assert done.exit_code == 1
    assert received == []


@pytest.mark.parametrize(
    "words",
    [
        "plan",
        pytest.param("apply -auto-approve", marks=pytest.mark.slow),
        pytest.param("plan -changed", marks=pytest.mark.slow),
        pytest.param(
            "apply -auto-approve -target=data.terraform_remote_state.dns", marks=pytest.mark.slow
        ),
    ],
)
def test_an_untrusted_reader_is_refused(root, other, words):
    url, received = other
    root.write(f'variable "url" {{ default = "" }}\n{reader("{ address = var.url }")}')
    assert_refused(root, received, *words.split(), f"-var=url={url}")


@pytest.mark.slow
@pytest.mark.parametrize("place", ["module", "check", "json", "empty password", "TF_CLI_ARGS"])
def test_a_reader_is_found_anywhere(root, other, place):
    url, received = other
    block = reader(f'{{ address = "{url}" }}')
    condition = "data.terraform_remote_state.dns.outputs != null"
    if place == "module":
        root.write('module "m" { source = "example.com/a/b/c" }')
        root.write(block, ".terraform/modules/m/main.tf")
        installed = {"Key": "m", "Source": "example.com/a/b/c", "Dir": ".terraform/modules/m"}
        root.write(json.dumps({"Modules": [installed]}), ".terraform/modules/modules.json")
    elif place == "check":
        claim = f'assert {{\ncondition = {condition}\nerror_message = "no"\n}}'
        root.write(f'check "c" {{\n{block}{claim}\n}}\n')
    elif place == "json":
        data = {"terraform_remote_state": {"dns": {"backend": "http", "config": {"address": url}}}}
        claim = {"condition": f"${{{condition}}}", "error_message": "no"}
        root.write(json.dumps({"check": {"c": {"data": data, "assert": claim}}}), "main.tf.json")
    elif place == "empty password":
        root.write(reader(f'{{ address = "{url}", password = "" }}'))
    else:
        root.write(f'variable "url" {{ default = "" }}\n{reader("{ address = var.url }")}')
        root.variables["TF_CLI_ARGS_plan"] = f"-var url={url}"
    assert_refused(root, received, "plan")


@pytest.mark.slow
def test_a_saved_plan_is_checked_again(root, other):
    url, received = other
    root.write(RESOURCE + reader(f'{{ address = "{url}" }}'))
    root.variables.update(TF_HTTP_USERNAME="ci", TF_HTTP_PASSWORD=root.variables["KL_TOKEN"])
    root("plan", "-out=whole")
    root("plan", "-changed", "-out=scoped")
    del root.variables["TF_HTTP_PASSWORD"]
    received.clear()
    assert_refused(root, received, "apply", "whole")
    assert_refused(root, received, "apply", "scoped")


@pytest.mark.slow
def test_a_reader_with_its_own_password_gets_no_token(root, other):
    url, received = other
    root.write(reader(f'{{ address = "{url}", username = "a", password = "b" }}'))
    assert "your token" not in root.attempt("plan").err
    assert set(received) == {"Basic YTpi"}


@pytest.mark.parametrize(
    "config",
    [
        'config = { address = "URL", password = trim(" ", " ") }',
        pytest.param('_ { config = { address = "URL" } }', marks=pytest.mark.slow),
    ],
)
def test_a_password_that_may_be_empty_stops_the_plan(root, other, config):
    url, received = other
    body = config.replace("URL", url)
    root.write(f'data "terraform_remote_state" "dns" {{\nbackend = "http"\n{body}\n}}\n')
    done = root.attempt("plan")
    assert UNSURE in " ".join(done.err.split())
    assert (done.exit_code, received) == (1, [])


@pytest.mark.slow
@pytest.mark.parametrize(("text", "expected"), [("b", {"Basic a2w6Yg=="}), (" ", set())])  # kl:b
def test_a_computed_password_counts_in_coalesce(root, other, text, expected):
    url, received = other
    password = f'coalesce(trim("{text}", " "))'
    root.write(reader(f'{{ address = trim("{url}", " "), password = {password} }}'))
    assert "your token" not in root.attempt("plan").err
    assert set(received) == expected


@pytest.mark.slow
def test_a_saved_plan_has_its_password(root, other):
    url, received = other
    config = f'{{ address = "{url}", password = var.password }}'
    root.write(f'{RESOURCE}variable "password" {{}}\n{reader(config)}')
    root("plan", "-out=saved", "-var=password=b")
    root("apply", "saved")
    assert set(received) == {"Basic a2w6Yg=="}


@pytest.mark.parametrize(
    "address",
    [
        'trim(yamldecode(file("teams.yml")).dns, " ")',
        pytest.param('"OWN${title("")}/v1/states/dns"', marks=pytest.mark.slow),
        pytest.param('title("a") == "" ? "OWN/v1/states/dns" : "OTHER"', marks=pytest.mark.slow),
    ],
)
def test_an_unknown_server_stops_the_plan(guarded, root, other, address):
    url, received = other
    address = address.replace("OWN", guarded.server.url).replace("OTHER", url)
    root.write(f"dns: {url}", "teams.yml")
    root.write(reader(f"{{ address = {address} }}"))
    done = root.attempt("plan")
    assert UNSURE in " ".join(done.err.split())
    assert (done.exit_code, received) == (1, [])


@pytest.mark.slow
def test_an_exported_password_ends_the_stop(guarded, root):
    root.write(reader(f'{{ address = trim("{guarded.server.backend("dns").address}", " ") }}'))
    assert root.attempt("plan").exit_code == 1
    root.variables.update(TF_HTTP_USERNAME="kl", TF_HTTP_PASSWORD=root.variables["KL_TOKEN"])
    root("plan")


@pytest.mark.slow
def test_a_file_that_kl_cannot_parse_stops_only_if_it_may_read(root):
    root.write("locals { a = }")
    assert "your token" not in root.attempt("plan").err
    root.write(reader("{ address = }"))
    assert "kl cannot parse line" in " ".join(root.attempt("plan").err.split())


@pytest.mark.slow
@pytest.mark.parametrize("scope", [(), ("-changed",), ("-target=terraform_data.a",)])
def test_a_saved_plan_has_its_own_variables(guarded, root, scope):
    root.write(RESOURCE + 'variable "url" {}\n' + reader("{ address = var.url }"))
    root("plan", *scope, f"-var=url={guarded.server.backend('dns').address}", "-out=saved")
    root("apply", "saved")


@pytest.mark.slow
def test_the_variables_of_a_saved_plan_are_checked(guarded, root, other):
    url, received = other
    own = guarded.server.backend("dns").address
    root.write(
        f'{RESOURCE}variable "url" {{ default = "{own}" }}\n{reader("{ address = var.url }")}'
    )
    root.variables.update(TF_HTTP_USERNAME="ci", TF_HTTP_PASSWORD=root.variables["KL_TOKEN"])
    root("plan", f"-var=url={url}", "-out=saved")
    del root.variables["TF_HTTP_PASSWORD"]
    received.clear()
    assert_refused(root, received, "apply", "saved")


def test_a_server_that_the_user_trusts_gets_the_token(root, other):
    url, received = other
    root.write(reader(f'{{ address = "{url}" }}'))
    root.variables["XDG_CONFIG_HOME"] = str(root.folder)
    root.write(url.removesuffix("/v1/states/dns"), "kilolock/servers")
    root("plan")
    assert {each.split()[0] for each in received} == {"Basic"}


@pytest.mark.slow
@pytest.mark.parametrize(
    "address",
    [
        '"${local.states}/dns"',
        '"${local.states}/${strrev("snd")}"',
        "local.computed",
        '"${local.computed}${title("")}"',
        'yamldecode(file("teams.yml")).dns',
        'title("") == "" ? "${local.states}/dns" : "${local.states}/other"',
    ],
)
def test_a_reader_of_the_same_server_works(guarded, root, address):
    values = f"""locals {{
      states   = "{guarded.server.url}/v1/states"
      computed = "${{local.states}}/${{strrev("d")}}n${{strrev("s")}}"
    }}\n"""
    root.write(f"dns: {guarded.server.url}/v1/states/dns", "teams.yml")
    root.write(values + reader(f"{{ address = {address} }}"))
    done = root.attempt("plan")
    assert done.exit_code == 0, done.err
    assert "your token" not in done.err


@pytest.mark.slow
def test_a_reader_of_another_backend_works(root):
    root.write(json.dumps(state(1)), "other.tfstate")
    block = reader('jsondecode("{\\"path\\": \\"other.tfstate\\"}")')
    root.write(block.replace('"http"', '"local"'))
    root("plan")


@pytest.mark.slow
def test_a_root_module_with_another_backend_gets_no_token(guarded, folder, other):
    url, received = other
    root = kl(folder())
    root.variables.update(
        KL_TOKEN=guarded.token("state:read"), TF_HTTP_ADDRESS=guarded.server.backend().address
    )
    root.write(reader(f'{{ address = "{url}" }}'))
    root("plan")
    assert set(received) == {None}


@pytest.mark.slow
@pytest.mark.parametrize(
    "words", ["plan -lock=false", "plan -changed -lock=false", "apply -auto-approve", "state pull"]
)
@pytest.mark.parametrize("variable", ["KL_TOKEN", "TF_HTTP_PASSWORD"])
def test_outputs_alone_are_not_a_state(guarded, folder, words, variable):
    grants = [
        {"permissions": ["state:read", "state:write"], "state_prefix": "apps/"},
        {"permissions": ["outputs:read"]},
    ]
    root = kl(folder(guarded.server.backend("dns")))
    root.write(RESOURCE)
    (made,) = guarded.server.call("create_token", name="t", grants=grants)
    root.variables.update({"TF_HTTP_USERNAME": "ci", variable: made["token"]})
    done = root.attempt(*words.split())
    assert "state:read" in done.err
    assert (done.exit_code, done.out) == (1, "")


def test_the_password_of_terraform_counts_and_not_that_of_kl(guarded, root):
    root.write(RESOURCE)
    root.variables.update(TF_HTTP_USERNAME="ci", TF_HTTP_PASSWORD=guarded.token("outputs:read"))
    done = root.attempt("plan", "-lock=false")
    assert "state:read" in done.err
    assert done.exit_code == 1


@pytest.mark.slow
@pytest.mark.opentofu
def test_a_plan_from_the_outputs_alone_cannot_be_applied(guarded, folder):
    terraform, writer = folder(guarded.server.backend()), guarded.token("state:read", "state:write")
    terraform.variables.update(TF_HTTP_USERNAME="ci", TF_HTTP_PASSWORD=writer)
    terraform.apply(RESOURCE)
    terraform.variables["TF_HTTP_PASSWORD"] = guarded.token("outputs:read")
    assert "1 to add" in terraform("plan", "-lock=false", "-out=plan")
    terraform.variables["TF_HTTP_PASSWORD"] = writer
    assert "Saved plan is stale" in terraform.attempt("apply", "plan").err
