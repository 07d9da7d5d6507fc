"""kl migrate switch finds each directory's states among the imports, or leaves it alone."""

from pathlib import Path
from uuid import uuid4

import pytest

from tests.support.modules.switching import Repository, backend, block, read, tables, tree, write

pytestmark = pytest.mark.slow

EMPTY = 'terraform {\n  backend "http" {}\n}\n'


@pytest.fixture
def repository(kl, service):
    return Repository(kl, service)


def in_buckets(repository, key, *names):
    for name in names:
        repository.bucket = f"acme-{name}"
        repository.imported(f"{name}/{key}", f"{key}.tfstate")


@pytest.fixture
def below(monkeypatch, repository):
    """Leave room for a copy of a bucket beside the repository."""
    Path("work/.git").mkdir(parents=True)
    monkeypatch.chdir("work")
    return repository


def test_a_key_in_one_bucket_needs_no_option(repository):
    in_buckets(repository, "dns", "shared")
    in_buckets(repository, "web", "apps")
    write({f"{a}/config/backend.tfvars": f'bucket = "acme-{a}"' for a in ("shared", "apps")})
    write(
        {"shared/eu/dns/b.tf": block(key="dns.tfstate"), "apps/web/b.tf": block(key="web.tfstate")}
    )
    write({"apps/web/terraform.tfvars": 'bucket = "assets"'})
    assert repository.switch() == {}
    assert f'"{repository.url}/shared/dns"' in read("shared/eu/dns/b.tf")
    assert f'"{repository.url}/apps/web"' in read("apps/web/b.tf")


@pytest.mark.parametrize("options", [[], ["-backend-config=../backends/dev.tfvars"]])
def test_each_bucket_is_an_environment(repository, options):
    in_buckets(repository, "app", "dev", "prod")
    write({"app/b.tf": block(key="app.tfstate"), "app/v.tf": 'variable "bucket" {}'})
    for name in ("dev", "prod"):
        write({f"backends/{name}.tfvars": f'bucket = "acme-{name}"', f"app/{name}.tfvars": ""})
    assert repository.switch(".", *options) == {}
    assert read("app/b.tf") == EMPTY
    assert tables() == {
        f"app:{name}": {
            "directory": "app",
            "name": name,
            "address": f"{repository.url}/{name}/app",
            "data_dir": ".terraform",
            "var_files": [f"../backends/{name}.tfvars", f"{name}.tfvars"],
        }
        for name in ("dev", "prod")
    }


@pytest.mark.parametrize(
    ("files", "options"),
    [
        ({}, ["-backend-config=bucket=acme-{env}"]),
        ({f"app/backend-{e}.hcl": f'bucket = "acme-{e}"' for e in ("dev", "prod")}, []),
        ({f"env/{e}/backend.tfvars": f'bucket = "acme-{e}"' for e in ("dev", "prod")}, []),
    ],
)
def test_the_names_of_environments(repository, files, options):
    in_buckets(repository, "app", "dev", "prod")
    write({"app/b.tf": block(key="app.tfstate")} | files)
    assert repository.switch(".", *options) == {}
    assert {name: table["address"] for name, table in tables().items()} == {
        f"app:{name}": f"{repository.url}/{name}/app" for name in ("dev", "prod")
    }


@pytest.mark.parametrize("options", [[], ["-backend-config=bucket=acme-dev"]])
def test_matches_without_names_are_left(repository, options):
    in_buckets(repository, "app", "dev", "prod")
    write({"app/b.tf": block(key="app.tfstate")})
    reason = repository.switch(".", *options)["app"]
    assert f"{repository.prefix}/dev/app, {repository.prefix}/prod/app" in reason


def test_an_environment_that_was_not_imported(repository):
    in_buckets(repository, "app", "dev")
    write({"app/b.tf": block(key="app.tfstate")})
    write({f"app/{name}.tfbackend": f'bucket = "acme-{name}"' for name in ("dev", "prod")})
    assert "nothing was imported from acme-prod" in repository.switch()["app"]
    assert repository.switch(".", "-backend-config=dev.tfbackend") == {}
    assert read("app/b.tf") == EMPTY


@pytest.mark.parametrize("options", [[], ["-backend-config=dev.hcl"]])
def test_backend_files_with_keys(repository, options):
    repository.imported("dev")
    write({"app/b.tf": block()})
    write({f"app/{e}.hcl": f'bucket = "sw"\nkey = "{e}.tfstate"' for e in ("dev", "prod")})
    assert "app/prod.hcl names was not imported" in repository.switch(".", *options)["app"]
    repository.imported("prod")
    assert repository.switch(".", *options) == {}
    assert tables()["app:prod"]["address"] == f"{repository.url}/prod"


def test_a_variable_named_key_selects_no_state(repository):
    repository.imported("net")
    write({"app/b.tf": block(), "app/prod.tfvars": 'bucket = "sw"\nkey = "net.tfstate"'})
    assert "has no key" in repository.switch()["app"]


@pytest.mark.costly
def test_two_directories_with_one_key(repository):
    key = repository.prefix
    in_buckets(repository, key, "shop", "tools")
    write({f"{name}/b.tf": block(key=f"{key}.tfstate") for name in ("shop", "tools")})
    option = "-backend-config=bucket=acme-tools"
    assert repository.switch().keys() == repository.switch(".", option).keys() == {"shop", "tools"}
    assert repository.switch("tools", option) == {}
    assert f'"{repository.url}/tools/{key}"' in read("tools/b.tf")
    assert repository.switch() == {}
    assert f'"{repository.url}/shop/{key}"' in read("shop/b.tf")


def test_the_nearest_backend_file_tells_directories_apart(repository):
    in_buckets(repository, "account", "shop", "tools")
    for name in ("shop", "tools"):
        write({f"{name}/account/b.tf": block(key="account.tfstate")})
        write({f"{name}/backend.hcl": f'bucket = "acme-{name}"'})
    assert repository.switch() == {}
    assert f'"{repository.url}/shop/account"' in read("shop/account/b.tf")


def test_a_match_in_another_account_is_left(repository):
    in_buckets(repository, "dns", "shop")
    in_buckets(repository, "web", "tools")
    write(
        {"tools/dns/b.tf": block(key="dns.tfstate"), "tools/backend.hcl": 'bucket = "acme-tools"'}
    )
    assert "no backend file near it" in repository.switch()["tools/dns"]


def test_two_complete_blocks_with_one_state(repository):
    repository.imported("net")
    write({f"{name}/b.tf": backend("net.tfstate") for name in ("net", "twin")})
    assert repository.switch().keys() == {"net", "twin"}


def test_a_pattern_for_the_key(repository):
    for name in ("eu/web/dev", "eu/web/prod", "eu/db/prod", "own"):
        repository.imported(name)
    write({"eu/web/b.tf": block(), "eu/db/b.tf": block(), "own/b.tf": backend("own.tfstate")})
    assert repository.switch(".", "-backend-config=key={path}/{env}.tfstate") == {}
    assert list(tables()) == ["eu/db:prod", "eu/web:dev", "eu/web:prod"]
    assert tables()["eu/web:dev"]["address"] == f"{repository.url}/eu/web/dev"


def test_a_pattern_does_not_take_the_state_of_a_neighbour(repository):
    for name in ("prod", "dns"):
        repository.imported(name, f"{repository.prefix}/{name}.tfstate")
    write({"main/b.tf": block(), "dns/b.tf": block()})
    option = f"-backend-config=key={repository.prefix}"
    pattern = option + "/{env}.tfstate"
    assert "may be the state of dns" in repository.switch("main", pattern)["main"]
    assert repository.switch("dns", option + "/{dir}.tfstate") == {}
    assert repository.switch("main", pattern) == {}
    assert list(tables()) == ["main:prod"]


def test_a_linked_backend_file_gets_no_address(repository):
    in_buckets(repository, "account", "shop", "tools")
    write({f"{name}/backend.hcl": f'bucket = "acme-{name}"' for name in ("shop", "tools")})
    write({"shop/b.tf": block(key="account.tfstate")})
    Path("tools/b.tf").symlink_to("../shop/b.tf")
    assert "which does not switch" in repository.switch("shop")["shop"]
    assert repository.switch() == {}
    assert read("tools/b.tf") == EMPTY
    assert tables()["tools:default"]["address"] == f"{repository.url}/tools/account"


@pytest.mark.costly
def test_gcs_and_azurerm(below):
    below.copied("net/default.tfstate", "net/prod.tfstate", "site.tfstate", "site.tfstateenv:a")
    bucket = uuid4().hex
    write({"net/b.tf": block("gcs", bucket=bucket, prefix="net/")})
    write({"site/b.tf": block("azurerm", container_name="states", key="site.tfstate")})
    text = 'data "terraform_remote_state" "up" {{\nbackend = "gcs"\nconfig = {{ {} }}\n}}'
    write({"site/r.tf": text.format(f'bucket = "{bucket}", prefix = "net"')})
    write({"far/r.tf": text.format('bucket = "other", prefix = "net"')})
    assert list(below.switch(exit_code=1)) == ["far/r.tf"]
    assert f'"{below.url}/net"' in read("site/r.tf")
    assert {name: table["address"].removeprefix(below.url) for name, table in tables().items()} == {
        "net:default": "/net",
        "net:prod": "/net/prod",
        "site:default": "/site",
        "site:a": "/site@a",
    }


def test_copies_that_are_named_after_their_buckets(below):
    below.copied("one/net/default.tfstate", "two/net/default.tfstate", "one/a/db/default.tfstate")
    write({f"{name}/b.tf": block("gcs", bucket=name, prefix="net") for name in ("one", "two")})
    write({"db/b.tf": block("gcs", bucket="one", prefix="db")})
    assert list(below.switch()) == ["db"]
    assert f'"{below.url}/two/net"' in read("two/b.tf")


def test_an_ambiguous_copy_is_left(below):
    below.copied("a/net/default.tfstate", "b/net/default.tfstate")
    write({"net/b.tf": block("gcs", bucket="states", prefix="net")})
    before = tree()
    assert list(below.switch()) == ["net"]
    assert tree() == before


def test_a_comment_keeps_its_code_page(repository):
    repository.imported("net")
    comment = "# Größe\n".encode("cp1252")
    write(
        {"b.tf": comment + block(key="net.tfstate").encode(), "s3.hcl": comment + b'bucket = "sw"'}
    )
    assert repository.switch(".", "-backend-config=s3.hcl") == {}
    assert Path("b.tf").read_bytes().startswith(comment + b'terraform {\n  backend "http"')


def test_the_last_lines_count_what_is_left(repository):
    repository.imported("unused")
    write({"a/b.tf": backend("a.tfstate"), "b/b.tf": backend("b.tfstate"), "c/b.tf": block()})
    lines = repository.run("switch", ".").lines
    assert f"  {repository.prefix}/unused" in lines
    assert [line.partition("): ")[0] for line in lines[-4:]] == [
        "NOTHING was switched.",
        "Left on the old backend: 3 root modules and 0 readers",
        "- not imported (2 root modules and 0 readers",
        "- key unknown (1 root module and 0 readers",
    ]


def test_a_variable_file_for_each_environment_prevents_a_constant(repository):
    in_buckets(repository, "app", "dev")
    write({"app/b.tf": block(key="app.tfstate"), "app/dev.tfvars": "", "app/prod.tfvars": ""})
    assert repository.switch(".", "-backend-config=bucket=acme-{env}") == {}
    assert list(tables()) == ["app:dev"]


def test_a_module_that_is_not_vendored_yet(repository):
    repository.imported("net")
    write({"b.tf": backend("net.tfstate") + 'module "m" { source = "./vendor/m" }'})
    assert repository.switch() == {}
