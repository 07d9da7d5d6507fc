"""Files and imported states for `kl migrate switch`, without S3 or Terraform."""

import json
import tomllib
from pathlib import Path
from uuid import uuid4

from tests.support.states.documents import encoded, instance, output, resource, state


def backend(key, more=""):
    return (
        f'terraform {{\n  backend "s3" {{\n    bucket = "sw"\n    key = "{key}"\n{more}  }}\n}}\n'
    )


def block(kind="s3", **arguments):
    body = "".join(f'    {name} = "{value}"\n' for name, value in arguments.items())
    return f'terraform {{\n  backend "{kind}" {{\n{body}  }}\n}}\n'


def reader(key, more="", bucket='"sw"'):
    config = f"  config = {{\n    bucket = {bucket}\n    key    = {key}\n  }}\n"
    return f'data "terraform_remote_state" "up" {{\n  backend = "s3"\n{more}{config}}}\n'


def having_read(*configs, backend="s3", workspace=None):
    """Return a state whose reader `up` has an instance for each configuration."""
    instances = [
        instance({"backend": backend, "config": {"value": c}, "workspace": workspace}, index_key=n)
        for n, c in enumerate(configs)
    ]
    return state(1, resource("up", *instances, mode="data", type="terraform_remote_state"))


def tables():
    """Return the [[root]] tables by directory and name."""
    found = tomllib.loads(read(".kl.toml"))["root"]
    return {f"{table['directory']}:{table.get('name', '')}": table for table in found}


def write(files):
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_bytes(text if isinstance(text, bytes) else text.encode())


def read(name):
    return Path(name).read_bytes().decode()


def tree():
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


class Repository:
    """The current directory, and states imported from a bucket that only these tests name.

    A block without a bucket needs a unique key: it also matches the imports of other tests.
    """

    def __init__(self, kl, service):
        self._kl, self._service = kl, service
        Path(".git").mkdir()
        self.prefix, self.bucket = uuid4().hex, "sw"
        self.url = f"{service.url}/v1/states/{self.prefix}"

    def imported(
        self, name, key=None, document=None, *, is_latest=True, written_at="2020-01-01T00:00:00Z"
    ):
        document = document or state(outputs={"name": output(name)})
        origin = {"location": f"s3://{self.bucket}/{key or f'{name}.tfstate'}", "revision": "1"}
        origin |= {"written_at": written_at, "after": None, "is_latest": is_latest}
        made = self._service.backend(f"{self.prefix}/{name}")
        options = {"source": "import", "migrated_from": json.dumps(origin)}
        made.post(document, **options).raise_for_status()
        return made

    def copied(self, *paths):
        """Import a copy of a bucket, which is beside the current directory."""
        write({f"../copy/{path}": encoded(state(outputs={"a": output(path)})) for path in paths})
        assert self.run("from", "../copy").exit_code == 0

    def run(self, *words):
        return self._kl(
            "migrate", *words, f"-prefix={self.prefix}", "-state-url", self._service.url
        )

    def report(self, *options):
        """Switch the current directory, and return the JSON result."""
        return self.run("switch", ".", *options, "-json").json

    def refusal(self, *options):
        """Return the error of a switch that must fail, and must write nothing."""
        before = tree()
        done = self.run("switch", ".", *options)
        assert done.exit_code == 2, done.out
        assert tree() == before
        return done.err

    def switch(self, *words, exit_code=None):
        """Return the reason for each place that is left.

        Unless an exit status is given, no reader may be stale.
        """
        done = self.run("switch", *words or ["."], "-json")
        assert b'"diffs"' in done.out, (done.out, done.err)
        if exit_code is None:
            assert not any(left["is_stale"] for left in done.json["left"]), done.out
            exit_code = 1 if done.json["left"] and not done.json["diffs"] else 0
        assert done.exit_code == exit_code, (done.out, done.err)
        return {left["place"].partition(":")[0]: left["reason"] for left in done.json["left"]}
