"""After kl migrate switch, Terraform's plans are empty and use only Kilolock."""

import json
import tomllib
from pathlib import Path
from uuid import uuid4

import pytest

from tests.support.clouds.buckets import Bucket, aws_variables, use_cloud
from tests.support.modules.terraform import Terraform, programs

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not programs(), reason="no terraform")]

NAMED = 'variable "workspace" {}\noutput "id" { value = "db-${var.workspace}" }'
ADDRESSES = ("address", "lock_address", "unlock_address")


def root(name, files, variables=None):
    made = Terraform(Path(name).resolve(), next(iter(programs().values())), dict(variables or {}))
    for file, text in files.items():
        made.write(text, file)
    made("init")
    return made


def require_empty_plan(terraform, *words):
    terraform("init", "-reconfigure")
    assert "No changes" in terraform("plan", "-detailed-exitcode", *words)


@pytest.fixture
def migrate(kl, service):
    Path(".git").mkdir()
    options = f"-prefix={uuid4().hex}", f"-state-url={service.url}"

    def run(*words):
        done = kl("migrate", *words, *options)
        assert done.exit_code == 0, (done.out, done.err)
        return done

    return run


def readers(bucket):
    """Return files with each kind of reader, and a resource that uses all their outputs."""

    def block(name, key, more=""):
        config = bucket.backend_arguments(key)
        body = f'backend = "s3"\n{more}\nconfig = {config}'
        return f'data "terraform_remote_state" "{name}" {{\n{body}\n}}\n'

    main = [
        'variable "env" { default = "dev" }\nvariable "db" { default = null }\n',
        f'variable "bucket" {{ default = "{bucket.name}" }}\nlocals {{ env = "prod" }}\n',
        block("local", "live/${local.env}/net.tfstate"),
        block("variable", "live/${var.env}/net.tfstate"),
        block("each", "live/${each.key}/net.tfstate", 'for_each = toset(["dev", "prod"])'),
        block("workspace", "live/db", "workspace = var.db"),
        block("two", "live/${var.env}/net.tfstate").replace(f'"{bucket.name}"', "var.bucket"),
        'module "m" {\nsource = "../module"\nkey = "live/dev/net.tfstate"\n}\n',
        'module "n" {\nsource = "../module"\nkey = "live/db"\n}\n',
    ]
    names = "local", "variable", 'each["dev"]', 'each["prod"]', "workspace", "two"
    values = [f"data.terraform_remote_state.{name}.outputs.id" for name in names]
    values += ["module.m.id", "module.n.id"]
    main += [f'resource "terraform_data" "a" {{ triggers_replace = [{", ".join(values)}] }}']
    module = (
        'variable "key" {}\noutput "id" { value = data.terraform_remote_state.up.outputs.id }\n'
    )
    return {"main.tf": "".join(main), "../module/main.tf": module + block("up", "${var.key}")}


def test_a_repository_on_s3(migrate, kl, monkeypatch, cloud):
    use_cloud(monkeypatch, cloud)
    bucket, aws = Bucket(cloud), aws_variables(cloud)
    nets = []
    for env in ("dev", "prod"):
        text = bucket.backend_block(f"live/{env}/net.tfstate")
        nets += [root(env, {"main.tf": f'{text}output "id" {{ value = "{env}" }}'}, aws)]
        nets[-1].apply()
    db = root("db", {"main.tf": bucket.backend_block("live/db") + NAMED}, aws)
    db.apply(None, "-var=workspace=default")
    db("workspace", "new", "prod")
    db.apply(None, "-var=workspace=prod")
    app = root("app", readers(bucket) | {"b.tf": bucket.backend_block("live/app")}, aws)
    others = "-var=env=prod", "-var=db=prod"  # values that no file has
    app.apply(None, *others)
    migrate("from", f"{bucket.url}/live")

    assert "Switched 4 root modules and 6 readers" in migrate("switch", ".").lines
    for net in nets:
        require_empty_plan(net)
    require_empty_plan(app, *others)
    assert app.attempt("plan", "-detailed-exitcode").exit_code == 2
    tables = tomllib.loads(Path(".kl.toml").read_text("utf-8"))["root"]
    assert [table["name"] for table in tables] == ["default", "prod"]
    Path("db/.terraform/environment").unlink()
    for table in tables:
        db.variables.update({f"TF_HTTP_{name.upper()}": table["address"] for name in ADDRESSES})
        require_empty_plan(db, f"-var=workspace={table['variables']['workspace']}")
    monkeypatch.chdir("db")
    done = kl("plan", "-recursive", "-detailed-exitcode")
    assert done.exit_code == 0, (done.out, done.err)
    assert b"2 unchanged" in done.out


@pytest.mark.costly
def test_local_backends_and_json(migrate):
    def read(path):
        return {"backend": "local", "workspace": "default", "config": {"path": path}}

    net = root("net", {"main.tf": 'output "id" { value = "net" }'})
    net.apply()
    document = {
        "terraform": [{"backend": {"local": {"path": "../states/app.json"}}}],
        "data": {"terraform_remote_state": {"a": read("${path.module}/../net/terraform.tfstate")}},
        "output": {"id": {"value": "${data.terraform_remote_state.a.outputs.id}"}},
    }
    app = root("app", {"main.tf.json": json.dumps(document, indent=2)})
    app.apply()
    old = Path("net/terraform.tfstate").read_bytes()
    migrate("from", ".")
    assert "Switched 2 root modules and 1 reader" in migrate("switch", ".").lines
    assert old in [path.read_bytes() for path in Path("net").glob("terraform.tfstate.*.backup")]
    Path("states/app.json").unlink()
    require_empty_plan(net)
    require_empty_plan(app)
    assert net("fmt", "-check") == ""
