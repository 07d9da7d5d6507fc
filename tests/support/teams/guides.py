"""A server that was set up as a guide of the manual says, for the jobs of the example workflows."""

from contextlib import contextmanager

from tests.support.project.reader import reading
from tests.support.servers.service import running_server


@contextmanager
def server_with_ci_rules(cluster, issuer, directory):
    """Yield a server with the CI guide's rules. Its client has a token that reads and writes."""
    with (
        cluster.clone() as database,
        running_server(database, KL_AUTH="database") as running,
        reading(directory, database) as reader,
    ):
        reader.here |= {
            "https://kilolock.example.com": running.url,
            "https://token.actions.githubusercontent.com": issuer.url,
            "https://gitlab.example.com": issuer.url,
        }
        reader.administrate()
        reader.read("docs/plan-and-apply/ci.md")
        token = reader.run("kld token create ops --permission state:read --permission state:write")
        running.client.headers["Authorization"] = f"Bearer {token.strip()}"
        yield running


def resource(name, value, more=""):
    """Return a block with the input `value`. Git merges the edits of two such blocks."""
    return f'resource "terraform_data" "{name}" {{\n  input = "{value}"\n  {more}\n}}\n\n\n\n'


def stored_inputs(server, state):
    """Return the input of each stored block of `resource`, by the block's name."""
    response = server.backend(state).get()
    if response.status_code == 404:
        return {}
    return {
        block["name"]: instance["attributes"]["input"]["value"]
        for block in response.json()["resources"]
        for instance in block["instances"]
        if block["type"] == "terraform_data" and instance.get("status") != "tainted"
    }
