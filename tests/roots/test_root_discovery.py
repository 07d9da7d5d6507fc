"""Which root modules -recursive finds, with which states, and in which order."""

import json

import pytest

from pyengine.client.configuration.values.evaluation import UNKNOWN
from pyengine.client.roots.discovering.discovery import Discovery
from pyengine.errors import KilolockError
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import resource, state
from tests.support.teams.monorepo import Monorepo

STATES = "https://kl.example.com/v1/states/"
BACKEND = 'terraform {\n  backend "http" {\n    address = "%sapp"\n  }\n}\n' % STATES  # noqa: UP031


def remote(address, more=""):
    return f'data "terraform_remote_state" "x" {{\n{more}\nbackend = "http"\nconfig = {{ address = {address} }}\n}}\n'  # noqa: E501


def found_in(top, files, flags=()):
    (top / ".git").mkdir(exist_ok=True)
    for name, text in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(text.replace("S/", STATES))
    (top / ".scratch").mkdir(exist_ok=True)
    return Discovery(top, flags, top / ".scratch")


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"a.tf": remote('"S/net"')}, ["net"]),
        ({"a.tf": remote('"S/${var.e}/net"') + 'variable "e" { default = "dev" }'}, ["dev/net"]),
        (
            {
                "a.tf": remote('"S/${var.e}"') + 'variable "e" { default = "dev" }',
                "terraform.tfvars": 'e = "test"\n',
                "z.auto.tfvars.json": '{"e": "prod"}',
            },
            ["prod"],
        ),
        ({"a.tf": remote("local.u.a[1]") + 'locals {\nu = { a = ["x", "S/net"] }\n}'}, ["net"]),
        ({"a.tf": remote('"S/${each.key}"', 'for_each = toset(["a", "b"])')}, ["a", "b"]),
        ({"a.tf": remote('format("%sn%d", "S/", count.index)', "count = 2")}, ["n0", "n1"]),
        ({"a.tf": remote('"S/net"', "count = 0")}, []),
        ({"a.tf": remote('"S/net"', "count = length(var.x)")}, ["net"]),
        ({"a.tf": remote('true ? "S/a" : "S/b"') + "\n"}, ["a"]),
        ({"a.tf": remote('"S/old"'), "override.tf": remote('"S/new"')}, ["new"]),
        (
            {
                "a.tf": 'module "m" {\nsource = "./m"\nfor_each = { x = "a", y = "b" }\n'
                "name = each.value\n}",
                "m/a.tf": remote('"S/${var.name}"') + 'variable "name" {}',
            },
            ["a", "b"],
        ),
        (
            {
                "a.tf.json": json.dumps({
                    "locals": {"n": {"k": "net"}},
                    "data": {"terraform_remote_state": {"x": {
                        "backend": "http", "config": {"address": 'S/${local.n["k"]}'},
                    }}},
                })
            },
            ["net"],
        ),
        ({"a.tf": remote('"S/${var.e}"') + 'variable "e" {}'}, [UNKNOWN]),
        ({"a.tf": remote('"S/${lower("A")}"')}, ["a"]),
        ({"a.tf": remote('"S/${terraform.workspace}"')}, [UNKNOWN]),
        ({"a.tf": remote('"S/%{if true}a%{endif}"')}, [UNKNOWN]),
        ({"a.tf": remote("local.a") + "locals {\na = local.b\nb = local.a\n}"}, [UNKNOWN]),
        ({"a.tf": remote('1 == 2 ? "S/a" : "S/b"')}, ["b"]),
        ({"a.tf": 'data "terraform_remote_state" "x" { backend = "http" }'}, [UNKNOWN]),
    ],
)  # fmt: skip
def test_upstream_addresses(tmp_path, files, expected):
    (root,) = found_in(tmp_path, {"backend.tf": BACKEND} | files).roots
    assert [read.address.state if read.address else read.url for read in root.reads] == expected


def test_directories_that_are_not_covered_are_named(tmp_path):
    found = found_in(
        tmp_path,
        {
            "app/main.tf": BACKEND + 'module "m" { source = "../shared" }',
            "app/.terraform/modules/x/main.tf": BACKEND,
            "shared/main.tf": 'variable "x" {}',
            "modules/unused/main.tf": 'variable "x" { description = "cloud region/backend a/b" }',
            "old/main.tf": 'terraform {\nbackend "s3" {}\n}',
            "bare/main.tf": "terraform {\nbackend gcs {}\n}",
            "moved/main.tf": BACKEND,
            "moved/override.tf": "terraform {\ncloud {}\n}",
            "gitlab/main.tf": BACKEND.replace("/v1/states/", "/api/v4/"),
            "local/main.tf": f'/* {BACKEND} */\nprovider "aws" {{}}',
            "unit/terragrunt.hcl": "",
            "json/main.tf.json": '{"terraform": {"backend": {"http": {"address": "S/json"}}}}',
        },
    )
    assert {root.name: root.address.state for root in found.roots} == {"app": "app", "json": "json"}
    assert found.uncovered == {
        "bare": "backend gcs",
        "gitlab": "an http backend that is not Kilolock",
        "local": "no backend",
        "moved": "backend cloud",
        "old": "backend s3",
        "unit": "a Terragrunt unit",
    }


def test_an_empty_block_is_not_covered_if_the_environment_names_another_server(
    tmp_path, monkeypatch
):
    monkeypatch.setenv("TF_HTTP_ADDRESS", "https://127.0.0.1/api/v4/projects/7/terraform/state/a")
    found = found_in(tmp_path, {"app/main.tf": 'terraform {\nbackend "http" {}\n}'})
    assert found.roots == []
    assert found.uncovered == {"app": "an http backend that is not Kilolock"}


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ('terraform {\nbackend "http" {}\n}', "its address is unknown"),
        (BACKEND.replace('app"', 'app"\nlock_address = "S/other"'), "its lock_address names"),
        (BACKEND.replace('app"', 'app?slice="'), "its address is invalid"),
        (BACKEND.replace('app"', 'app?version=v1"'), "its address is invalid"),
        (BACKEND.replace('app"', 'app "'), "without white space"),
        (BACKEND + "resource {{", "its backend is unknown"),
    ],
)
def test_a_doubtful_address_is_an_error(tmp_path, monkeypatch, text, error):
    monkeypatch.setenv("TF_HTTP_ADDRESS", f"{STATES}inherited")
    (root,) = found_in(tmp_path, {"main.tf": text}).roots
    assert error in root.error


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("[root]\n", "two pairs of brackets"),
        ("[[root]]\nassume_unchanged = []", "above the first"),
        ('[[root]]\ndir = "a"', "'dir' is not a key"),
        ('[[root]]\ndirectory = ".."', "not below this file"),
        ("[[root]]\ndirectory = 'a\\b'", "forward slashes"),
        ('[[root]]\nname = ".."', "name can have only"),
        ('[[root]]\naddress = ""', "address is empty"),
        ('[[root]]\nafter = "a"', "must be a list"),
        ('skip_unedited = "false"', "must be true or false"),
        ("[[root]]\nvariables = { a = [inf] }", "a variable cannot be inf"),
        ('[[root]]\nname = "a"\n[[root]]\nname = "A"', "a different name"),
    ],
)
def test_mistakes_in_the_project_file(tmp_path, text, error):
    with pytest.raises(KilolockError, match=error):
        found_in(tmp_path, {"main.tf": BACKEND, ".kl.toml": text})


@pytest.mark.parametrize(
    ("form", "expected"),
    [
        ("states/old/lock", "states/new/lock?slice=a"),
        ("state-unlock/old", "state-unlock/new?slice=a"),
        ("states/old", "states/new?slice=a"),
    ],
)
@pytest.mark.parametrize("is_inherited", [False, True])
def test_an_unlock_address_keeps_its_form(tmp_path, monkeypatch, form, expected, is_inherited):
    """The form belongs to unlock_method: a DELETE at the state's own address can delete it."""
    base = STATES.removesuffix("states/")
    files = {"main.tf": BACKEND.replace('app"', 'new?slice=a"')}
    if is_inherited:
        monkeypatch.setenv("TF_HTTP_LOCK_ADDRESS", f"{STATES}old")
        monkeypatch.setenv("TF_HTTP_UNLOCK_ADDRESS", base + form)
    else:
        files["main.tf"] = BACKEND.replace('app"', f'old"\nunlock_address = "{base}{form}"')
        files[".kl.toml"] = '[[root]]\naddress = "S/new?slice=a"'
    (root,) = found_in(tmp_path, files).roots
    assert (root.error, root.backend["unlock_address"]) == (None, base + expected)


def test_roots_cannot_share_a_data_directory(tmp_path):
    files = {f"{name}/main.tf": BACKEND.replace('app"', f'{name}"') for name in "abc"}
    found_in(tmp_path, files)
    (tmp_path / "b/.terraform").symlink_to("../a/.terraform")
    errors = {root.name: root.error for root in Discovery(tmp_path, (), tmp_path).roots}
    assert ["shares its data directory" in str(errors[name]) for name in "ab"] == [True, True]
    assert errors["c"] is None


def test_declarations_above_the_directory_count(tmp_path):
    declared = (
        '[[root]]\ndirectory = "a/b"\naddress = "S/x"\nvariables = { n = 0.10, l = ["${a}"] }'
    )
    found_in(tmp_path, {"a/b/main.tf": BACKEND, ".kl.toml": declared, "a/.kl.toml": ""})
    (root,) = Discovery(tmp_path / "a", (), tmp_path).roots
    assert (root.name, root.address.state) == ("b", "x")
    assert root.flags == ["-var=n=0.10", '-var=l=["$${a}"]']


@pytest.mark.slow
def test_list(repository, service):
    repository.root("net")
    repository.root("db", "READ(net)")
    repository.root("apps/web", "READ(db)\nREAD(elsewhere)")
    repository.root("apps/dns")
    repository.root("any", remote("lower(var.x)"))
    repository.write(".kl.toml", '[[root]]\ndirectory = "apps/dns"\nafter = ["apps"]')
    rows = repository.listed()
    assert [
        (name, row["after"], row["level"], row["order_known"]) for name, row in rows.items()
    ] == [
        ("net", [], 0, True),
        ("db", ["net"], 1, True),
        ("apps/web", ["db"], 2, True),
        ("apps/dns", ["apps/web"], 3, True),
        ("any", [], 4, False),
    ]
    assert list(repository.listed("-only apps -exclude '*/dns'")) == ["apps/web"]
    assert "matches no root" in repository.plan("-exclude prod", 1).err
    assert "the names are apps/web, any" in repository.plan("-list -only web", 1).err
    assert "kl list -deleted" in repository.listed("-changed -only net")["net"]["reason"]

    repository.root("net", "READ(apps/web)")
    repository.root("copy", address=repository.address("any").replace("/any", "/%61ny"))
    whole = service.backend(f"{repository.prefix}/big")
    whole.post(state(1, resource("a"), resource("b")))
    repository.root("big")
    repository.root("part", address=whole.slice("a", "terraform_data.a").address)
    reasons = {name: row["reason"] for name, row in repository.listed(code=1).items()}
    assert {reasons[name] for name in ("net", "db", "apps/web")} == {"-changed is not given"}
    assert all("shares the state" in reasons[name] for name in ("any", "copy", "big", "part"))

    repository.root("big", address=whole.slice("rest").address)
    assert {row["action"] for row in repository.listed("-only big -only part").values()} == {"plan"}


@pytest.mark.costly
def test_tokens(repository, newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        guarded = Guarded(server)
        repository = Monorepo(repository.terraform, server.url, "team")
        repository.root("net", 'R "a" {}\noutput "id" { value = "one" }')
        repository.root("app", 'READ(net)\nR "a" { input = O.net.id }')
        writer = guarded.token("state:read", "state:write")
        for listing in ({"KL_TOKEN": writer}, {"TF_HTTP_PASSWORD": writer}):
            assert (
                "your token was not sent" in repository.listed(code=1, **listing)["net"]["reason"]
            )
        done = repository.plan(code=1, KL_TOKEN=writer)
        assert done.planned == set()
        assert "your token was not sent" in done.out

        repository.terraform.variables.update(KL_STATE_URL=server.url, KL_TOKEN=writer)
        repository.settle()
        done = repository.plan(code=1, KL_TOKEN=guarded.token("outputs:read"))
        assert done.planned == set()
        assert "lacks state:read" in done.table["net"][1]
        done = repository.plan(
            code=1, KL_TOKEN=guarded.token("state:read", state_prefix="team/net")
        )
        assert (done.results, done.planned) == ({"app": "failed"}, set())

        repository.edit("net/main.tf", "one", "two")
        repository.clean()
        done = repository.plan("-out r -detailed-exitcode", 2, KL_TOKEN=guarded.token("state:read"))
        assert done.table["app"] == ("changes", "1 to update (preview after net)")
        assert repository.kl("apply -recursive r").results == {"net": "applied", "app": "applied"}
