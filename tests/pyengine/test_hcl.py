"""The backend block, the CLI configuration and the lock file, as people write and save them."""

import json
import subprocess
import sys

import pytest

from pyengine import settings
from pyengine.provider.cli_config import CliConfig, read_cli_config
from pyengine.provider.discovery import SearchPath, os_arch
from pyengine.provider.errors import ProviderError
from pyengine.provider.lockfile import LOCK_FILE, LockedProvider, read_lock_file
from pyengine.settings.backend_block import written_backend
from tests.support.modules.terraform import Terraform, programs
from tests.support.processes.client import ROOT

URL = "http://127.0.0.1:9/v1/states/prod"
WIDGET = "registry.terraform.io/acme/widget"
BACKEND = r"""
locals {
  glob    = "a/*"
  example = <<EOT
terraform { backend "http" { address = "http://127.0.0.1:9/v1/states/wrong" } }
EOT
}
terraform {
  backend http {
    address  = "http://127.0.0.1:9/v1/states/prod" # */ }
    username = /* a comment */ ""
    password = " }é\u00e9\"\\n$${x}#"
    update_method = <<-EOT
      one\n
        two
    EOT
    skip_cert_verification = true
    retry_max              = 0
  }
}
"""
CLI_CONFIG = """
plugin_cache_dir = "${HOME}/cache" // dev_overrides { "acme/no" = "/no" }
disable_checkpoint = true
credentials "app.example" { token = "a{b" }
host "registry.example" {
  services = { "modules.v1" = "https://registry.example/" }
}
provider_installation {
  dev_overrides {
    "acme/widget" = "/dev}/widget", # a comma
    /* "acme/no" = "/no" */
    "acme/gadget" = "/gadget"
  }
  direct { exclude = ["registry.terraform.io/*/*", "a/b",] }
  "filesystem_mirror"
  {
    include = ["registry.terraform.io/*/*"] path = "/mirror"
  }
}
"""
OVERRIDES = {WIDGET: "/dev}/widget", "registry.terraform.io/acme/gadget": "/gadget"}
LOCK = f"""
provider "{WIDGET}" {{ # }}
  version = "1.0.0"
  hashes = [
    "h1:a//b=",
    # "h1:withdrawn",
  ]
}}
/*
provider "registry.terraform.io/acme/old" {{ version = "2.0.0" }}
*/"""


def _cli_config(path):
    return read_cli_config({"TF_CLI_CONFIG_FILE": str(path), "HOME": "/h"}, "/h")


def _backend(address):
    return f'terraform {{\n  backend "http" {{\n    address = "{address}"\n  }}\n}}\n'


@pytest.mark.parametrize("program", programs())
def test_terraform_reads_the_same(tmp_path, program, service):
    terraform = Terraform(tmp_path, programs()[program])
    terraform.write(BACKEND.replace(URL, service.backend().address))
    terraform.write(CLI_CONFIG, "cli.tfrc")
    (tmp_path / "cache").mkdir()
    terraform("init")
    record = json.loads((tmp_path / ".terraform/terraform.tfstate").read_bytes(), parse_int=str)
    config = record["backend"]["config"]
    assert written_backend(tmp_path) == {k: v for k, v in config.items() if v is not None}
    validated = terraform.attempt("validate")
    assert "acme/widget in /dev}/widget" in validated.out
    assert validated.err == ""


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
def test_files_as_editors_save_them(tmp_path, encoding, newline):
    files = {"main.tf": BACKEND, "rc": CLI_CONFIG, LOCK_FILE: LOCK, ".kl.toml": 'protocol = "é"\n'}
    for name, text in files.items():
        (tmp_path / name).write_text(text, encoding, newline=newline)
    loaded = settings.load(env={}, cwd=tmp_path)
    assert (loaded.state_url, loaded.protocol, loaded.retry_max) == (URL, "é", 0)
    assert _cli_config(tmp_path / "rc") == CliConfig(("/h/cache", "/mirror"), OVERRIDES)
    assert read_lock_file(tmp_path) == {WIDGET: LockedProvider("1.0.0", frozenset({"h1:a//b="}))}


def test_a_cli_configuration_in_json_or_empty(tmp_path):
    methods = [{"dev_overrides": OVERRIDES}, {"filesystem_mirror": [{"path": "/mirror"}]}]
    (tmp_path / "rc").write_text(json.dumps({"provider_installation": methods}))
    assert _cli_config(tmp_path / "rc") == CliConfig(("/mirror",), OVERRIDES)
    (tmp_path / "rc").write_text("# nothing")
    assert _cli_config(tmp_path / "rc") == CliConfig()


def test_override_files_replace_the_backend(tmp_path):
    (tmp_path / "z.tf").write_text(_backend(URL))
    override = {"terraform": {"backend": {"http": {"address": f"{URL}2"}}}}
    (tmp_path / "a_override.tf.json").write_text(json.dumps(override))
    assert written_backend(tmp_path) == {"address": f"{URL}2"}
    (tmp_path / "override.tf").write_text('terraform {\n  backend "local" {}\n}\n')
    assert written_backend(tmp_path) is None


@pytest.mark.parametrize("address", [URL + "-${var.stage}", URL + '" == "a'])
def test_a_computed_address_is_not_guessed(tmp_path, address):
    (tmp_path / "main.tf").write_text(_backend(address))
    assert written_backend(tmp_path) == {}


@pytest.mark.parametrize("rest", ['resource "a" "b" {\n  x = \n', 'resource "a" "b" {\n x = [\n}'])
def test_an_unfinished_block_does_not_hide_the_backend(tmp_path, rest):
    (tmp_path / "main.tf").write_text(_backend(URL) + rest)
    assert written_backend(tmp_path) == {"address": URL}


def test_a_syntax_error_names_the_line_but_no_value(tmp_path):
    (tmp_path / "rc").write_text('\ncredentials "a" {\n  token = = "hunter2"\n}\n')
    with pytest.raises(ProviderError, match=r"rc: syntax error near line 3$"):
        _cli_config(tmp_path / "rc")
    (tmp_path / LOCK_FILE).write_text(f"<<<<<<< HEAD\n{LOCK}\n=======\n>>>>>>> main\n")
    with pytest.raises(ProviderError, match=f"{LOCK_FILE}: syntax error"):
        read_lock_file(tmp_path)


def test_the_step_for_a_lock_file_without_hashes_works(tmp_path):
    package = tmp_path / "mirror" / WIDGET / "1.0.0" / os_arch()
    package.mkdir(parents=True)
    (package / "terraform-provider-widget").touch(0o755)
    terraform = Terraform(tmp_path, next(iter(programs().values())))
    terraform.write(f'terraform {{\nrequired_providers {{\nw = {{ source = "{WIDGET}" }}\n}}\n}}')
    terraform.write(f'provider "{WIDGET}" {{\n  version = "1.0.0"\n}}\n', LOCK_FILE)

    def find():
        locked = read_lock_file(tmp_path)
        return SearchPath((tmp_path / "mirror",), locked, tmp_path / "cache").find(WIDGET)

    step = f"providers lock -platform={os_arch()}"
    with pytest.raises(ProviderError, match=f"has no hashes .* terraform {step} .*-fs-mirror"):
        find()
    terraform(*step.split(), "-fs-mirror=mirror")
    assert find().version == "1.0.0"


def test_the_parser_is_loaded_only_for_a_backend_block(tmp_path):
    (tmp_path / "main.tf").write_text('resource "terraform_data" "a" {}\n')
    script = "import sys, pyengine.settings as s; s.load(); sys.exit('tree_sitter' in sys.modules)"
    env = {"PYTHONPATH": str(ROOT)}
    subprocess.run([sys.executable, "-c", script], check=True, cwd=tmp_path, env=env)
