"""With the settings of each file in deploy/, a server runs queries and policies.

The programs run without a container, on a PostgreSQL that asks for passwords.
"""

import os
import re
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from pyengine.embedded import programs
from tests.support.modules.terraform import Terraform, environment
from tests.support.processes.forking import KL, KLD
from tests.support.project.pages import PAGES, ROOT, blocks
from tests.support.servers.daemons import Postgres, daemon_directory
from tests.support.servers.service import serving
from tests.support.states.documents import encoded, resource, state

pytestmark = pytest.mark.slow

PASSWORD = "made-up"
PATH = f"{Path(sys.executable).parent}:{programs.find_server()[1].parent}:{os.environ['PATH']}"
COMPOSE = yaml.safe_load((ROOT / "deploy/container/compose.yaml").read_text())["services"]


@contextmanager
def new_postgres(password):
    with daemon_directory() as (directory, run_as):
        (directory / "password").write_text(password)
        postgres = Postgres(directory, run_as)
        options = "-U postgres -A scram-sha-256 --pwfile=password -E UTF8 --no-locale --no-sync"
        postgres.control("init", "-o", options)
        try:
            yield postgres
        finally:
            postgres.stop()


def shell(script, **variables):
    subprocess.run(["/bin/sh", "-ec", script], env=environment(PATH=PATH, **variables), check=True)


def assert_queries_and_policies_work(url, administrator, directory):
    (directory / "state.json").write_bytes(encoded(state(1, resource("web"))))
    policy = "select state_name, address, 'is forbidden' as message from planned_resources"
    (directory / "policy.sql").write_text(policy)
    kld = Terraform(directory, (KLD,), administrator)
    token = kld("token", "create", directory.name, "--permission", "admin").strip()
    kl = Terraform(directory, (KL,), {"KL_STATE_URL": url, "KL_TOKEN": token})
    kl("state", "push", "state.json", "-state", directory.name)
    assert "terraform_data.web" in kl("query", "select address from resources")
    kld("policy", "add", "nothing", "policy.sql")
    checked = kl.attempt("check")
    assert "is forbidden" in checked.out, checked.err


@pytest.mark.costly
def test_compose(tmp_path):
    password = "it's @/ $pecial"
    with new_postgres(password) as postgres:
        postgres.start()
        name = COMPOSE["database"]["environment"]["POSTGRES_DB"]
        shell(f"createdb -h 127.0.0.1 -p {postgres.port} -U postgres {name}", PGPASSWORD=password)
        settings = {}
        for key, value in COMPOSE["kld"]["environment"].items():
            local = value.replace("@database/", f"@127.0.0.1:{postgres.port}/")
            settings[key] = local.replace("${KILOLOCK_DATABASE_PASSWORD}", password)
        env = environment(PATH=PATH, KL_LISTEN_ADDR="127.0.0.1:0", **settings)
        command = COMPOSE["kld"]["command"]
        with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as server:
            try:
                url = next(line for line in server.stdout if "listening on" in line).split()[-1]
                assert_queries_and_policies_work(url, settings, tmp_path)
            finally:
                server.terminate()


def test_the_health_check_of_compose_waits_for_tcp():
    _, *check = COMPOSE["database"]["healthcheck"]["test"]
    with new_postgres(PASSWORD) as postgres:
        env = environment(PATH=PATH, PGHOST=str(postgres.data), PGPORT=str(postgres.port))
        postgres.control("start", "-o", f"-h '' -p {postgres.port} -k {postgres.data} -F")
        assert subprocess.call(check, env=env) != 0
        postgres.stop()
        postgres.start()
        assert subprocess.call(check, env=env) == 0


@pytest.fixture(scope="module")
def prepared():
    """The host of a database that was prepared as in the manual, and its owner's URL."""
    page = blocks(PAGES["docs/operate/deployment.md"])
    query_role = next(block.text for block in page if "KL_QUERY_URL" in block.text)
    with new_postgres(PASSWORD) as postgres:
        postgres.start()
        host = f"127.0.0.1:{postgres.port}"
        owner = f"postgresql://kilolock:{PASSWORD}@{host}/kilolock"
        script = f"""
            psql postgresql://postgres:...@{host} \
                -c "create role kilolock login createrole password '...'" \
                -c "create database kilolock owner kilolock"
            kld migrate
            kld psql -c "create role kld login password '...'; grant kl_server to kld"
            {query_role}
        """
        shell(script.replace("...", PASSWORD), KL_DATABASE_URL=owner)
        yield host, owner


def settings_in_comments(text):
    return dict(re.findall(r"(?m)^#.* (KL_\w+)=(\S+)", text))


def settings_of_the_pod(text):
    secret = dict(re.findall(r"--from-literal=([\w-]+)=(\S+)", text))
    (container,) = next(yaml.safe_load_all(text))["spec"]["template"]["spec"]["containers"]
    return {
        each["name"]: each.get("value") or secret[each["valueFrom"]["secretKeyRef"]["key"]]
        for each in container["env"]
    }


@pytest.mark.costly
@pytest.mark.parametrize(
    ("file", "read_settings"),
    [
        ("container/Containerfile", settings_in_comments),
        ("systemd/kld.service", settings_in_comments),
        ("kubernetes/kilolock.yaml", settings_of_the_pod),
    ],
)
def test_an_external_database(prepared, tmp_path, file, read_settings):
    host, owner = prepared
    text = (ROOT / "deploy" / file).read_text()
    settings = read_settings(text.replace("…@db.example.com", f"{PASSWORD}@{host}"))
    with serving(**settings) as (_, url):
        assert_queries_and_policies_work(url, settings | {"KL_DATABASE_URL": owner}, tmp_path)
