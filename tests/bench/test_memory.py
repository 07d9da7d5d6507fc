"""The limits on memory."""

import pytest

from tests.support.clouds.cloud import running_cloud
from tests.support.estates.measuring import large_body, memory_rise, request
from tests.support.modules import big_state
from tests.support.modules.company import ALIAS, cloud_variables
from tests.support.modules.scoped_plans import install_providers, kl
from tests.support.modules.terraform import Folders, programs
from tests.support.processes.costs import cost, peak_memory

pytestmark = pytest.mark.bench


def test_memory_of_the_server(server, results):
    body = large_body(10_000)
    server.call("list_states")  # the first connection imports the library that finds its owner
    with memory_rise(server) as rise:
        request(server, "POST", "large", body)
        request(server, "GET", "large")
    results.limit("memory for 10,000 objects / size of the state", rise() / len(body), 2.5)


def test_memory_of_a_scoped_plan(server, results, tmp_path):
    terraform = Folders(tmp_path, programs()["terraform"])()
    big_state.create(terraform, server.backend(), files=100, resources_per_file=100)
    big_state.edit(terraform, *big_state.ONE_BLOCK)
    used = cost(kl(terraform), "plan", "-f", big_state.FILE)
    results.limit("kl plan -f among 10,000 blocks, MiB", used.memory, 300)


def test_memory_of_a_hashed_file(server, results, tmp_path):
    terraform = Folders(tmp_path, programs()["terraform"])(server.backend())
    terraform.write('resource "terraform_data" "image" { input = filemd5("image.bin") }')
    with (terraform.folder / "image.bin").open("wb") as image:
        image.truncate(400 << 20)
    terraform("init")
    used = cost(kl(terraform), "plan", "-changed")
    results.limit("kl plan -changed with a hashed file of 400 MiB, MiB", used.memory, 200)


def test_memory_of_the_provider_relay(server, results, tmp_path):
    terraform = Folders(tmp_path, programs()["terraform"])(server.backend())
    install_providers(terraform, "aws")
    for number in range(8):
        topic = f'resource "aws_sns_topic" "a{number}" {{ provider = aws.a{number} }}\n'
        terraform.write(ALIAS.replace('"us"', f'"a{number}"') + topic, f"a{number}.tf")
    with running_cloud() as url:
        terraform.variables.update(cloud_variables(url))
        terraform("init")
        kl(terraform)("plan")  # it caches the schema
        ratio = peak_memory(kl(terraform), "plan") / peak_memory(terraform, "plan")
    results.limit("kl plan / terraform plan with eight aliases", ratio, 1.2)
