"""What kl takes from a failed apply's output and from the CI job, and what it posts."""

import pytest

from pyengine.client.applying.diagnosis import Diagnosis
from pyengine.client.applying.failures import message_for
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.invocation import Failure, find_job_url

GITHUB = {
    "GITHUB_SERVER_URL": "https://git.example.com",
    "GITHUB_REPOSITORY": "a/b",
    "GITHUB_RUN_ID": "7",
}


@pytest.fixture
def configuration(tmp_path):
    (tmp_path / "main.tf").write_text('resource "t" "a" {}\n')
    return Configuration(tmp_path, tmp_path / ".terraform", tofu=False)


@pytest.mark.parametrize(
    ("errors", "addresses"),
    [
        ('│ \x1b[31mError: \x1b[0mno\n│ \n│   with t.a["x, y"],\n', ['t.a["x, y"]']),
        ("Warning: old\n\n  with t.a,\n", []),
        ("Error: cannot sign in\n  with secret.token,\n", []),
    ],
)
def test_only_errors_of_known_blocks_give_addresses(configuration, errors, addresses):
    assert Diagnosis.read(errors.encode(), configuration).addresses == addresses


def test_a_failed_destruction_is_found_in_the_progress(configuration):
    progress = (
        b"t.gone[0]: Destroying... [id=1]\nt.gone[1]: Destroying... [id=2]\n"
        b"t.gone[0]: Destruction complete after 0s\n"
    )
    found = Diagnosis.read(b"Error: not empty\n", configuration, progress, ["t.gone"])
    assert found.addresses == ["t.gone[1]"]


def test_a_provisioners_stale_plan_is_an_ordinary_failure(configuration):
    errors = b"Error: local-exec provisioner error\n\nError: Saved plan is stale\n"
    assert not Diagnosis.read(errors, configuration).is_stale


@pytest.mark.parametrize(
    ("env", "url"),
    [
        (GITHUB, "https://git.example.com/a/b/actions/runs/7"),
        (
            GITHUB | {"GITHUB_RUN_ATTEMPT": "2"},
            "https://git.example.com/a/b/actions/runs/7/attempts/2",
        ),
        ({"BUILD_URL": "http://ann:secret@ci.example.com/7"}, "http://ci.example.com/7"),
        ({"CI_JOB_URL": "javascript:alert(1)"}, None),
        ({}, None),
    ],
)
def test_the_url_of_the_job(env, url):
    assert find_job_url(env) == url


def test_the_message_has_no_mention_and_no_key():
    message = message_for({"<!channel>": Failure("stopped", 'create t.a["secret"]')})
    assert message.splitlines()[1] == '- &lt;!channel&gt; stopped: `create t.a["***"]`'
