"""Everyday jobs in one root module, beside Terraform's own commands."""

from dataclasses import replace

import pytest

from tests.figures.comparison import RootComparison, link_to
from tests.support.clouds.cloud import running_cloud
from tests.support.clouds.real_services import running_kubernetes, running_vault
from tests.support.clouds.rest_cloud import running_rest_cloud
from tests.support.estates.measuring import settle, sizes
from tests.support.modules import scenes
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Terraform, programs

pytestmark = [pytest.mark.bench, pytest.mark.usefixtures("go_defaults")]

# Each pair has kl's command and Terraform's.
PLAN = ("$0 plan -changed -out ../plan", "$0 plan -out ../plan")
APPLY = ("$0 apply -changed -auto-approve", "$0 apply -auto-approve")
TASK = "module.s1.restapi_object.task"


@pytest.fixture
def terraform(service, tmp_path):
    terraform = Terraform(tmp_path / "root", programs()["terraform"], timeout=3600)
    terraform.point_at(service.backend().address)
    return terraform


def _cache_results(terraform, service):
    """Leave the state as a nightly job does."""
    client = replace(kl(terraform), timeout=terraform.timeout)
    client("refresh")
    client("plan", "-changed", "-refresh")
    settle(service.superuser)


@pytest.mark.parametrize("size", sizes(50, 500))
def test_jobs_with_services(terraform, service, size):
    with running_rest_cloud() as cloud, link_to(cloud.url) as link:
        edit = scenes.create_services(terraform, link.url, size)
        settle(service.superuser)
        jobs = RootComparison(f"{size:,} objects", terraform, link)
        jobs.measure("$0 plan -changed -refresh", "$0 plan", job="first kl plan -changed", runs=1)
        jobs.measure("$0 plan", "$0 plan", edit)
        jobs.measure(*PLAN, edit)
        jobs.measure(*APPLY, edit)
        targeted = "$0 apply -target=module.s0 -auto-approve"
        jobs.measure("$0 apply -f s0.tf -auto-approve", targeted, edit)
        jobs.measure("$0 refresh", "$0 plan -refresh-only")
    jobs.show()


@pytest.mark.parametrize("size", sizes(50, 500))
def test_jobs_with_a_state(terraform, service, size):
    with running_rest_cloud() as cloud, link_to(cloud.url) as link:
        scenes.create_services(terraform, link.url, size)
        settle(service.superuser)
        jobs = RootComparison(f"{size:,} objects", terraform, link)
        for command in ("$0 state list", "$0 output", f"$0 state show {TASK}"):
            jobs.measure(command, command)
        jobs.measure(
            "$0 query 'select type, count(*) from resources group by 1'",
            "$0 state pull | jq '[.resources[].type] | group_by(.) | map(length)'",
            job="kl query, beside state pull and jq",
        )
        moves = f"$0 state mv {TASK} {TASK}2; $0 state mv {TASK}2 {TASK}"
        jobs.measure(moves, moves, job="kl state mv, twice")

        terraform.write(terraform("state", "pull"), "../saved")
        removal = f"$0 state rm {TASK}"
        jobs.measure(removal, removal, lambda: terraform("state", "push", "-force", "../saved"))
    jobs.show()


@pytest.mark.parametrize("repositories", sizes(150))
def test_jobs_with_an_organization(terraform, service, repositories):
    """Each repository has a new ETag at every read."""
    with running_rest_cloud() as cloud, link_to(cloud.url) as link:
        cloud.has_etags = True
        edit = scenes.create_organization(terraform, link.url, repositories)
        _cache_results(terraform, service)
        objects = len(terraform("state", "list").splitlines())
        jobs = RootComparison(f"monolith of {objects:,} objects", terraform, link)
        jobs.measure(*PLAN, edit)
        jobs.measure(*APPLY, edit, runs=1)
    jobs.show()


@pytest.mark.parametrize("size", sizes(30, 300, larger=[3_000]))
def test_jobs_with_aws(terraform, service, size):
    with running_cloud() as url, link_to(url) as link:
        edit = scenes.create_aws_services(terraform, link.url, size)
        # Terraform's next apply turns null tags into empty maps, which would end cached results.
        terraform.apply()
        _cache_results(terraform, service)
        jobs = RootComparison(f"{size:,} AWS objects", terraform, link)
        jobs.measure(*PLAN, edit, runs=1)
        jobs.measure(*APPLY, edit, runs=3 if size < 100 else 1)
        saved = (f"{plan}; $0 apply ../plan" for plan in PLAN)
        jobs.measure(*saved, edit, job="kl plan -changed -out, and its apply", runs=1)
    jobs.show()


@pytest.mark.parametrize("releases", sizes(12))
def test_jobs_with_helm(terraform, service, releases):
    with running_kubernetes() as kubernetes:
        edit = scenes.create_releases(terraform, kubernetes, releases)
        _cache_results(terraform, service)
        jobs = RootComparison(f"{releases} Helm releases", terraform, kubernetes.link)
        jobs.measure(*PLAN, edit)
    jobs.show()


@pytest.mark.parametrize("size", sizes(172))
def test_jobs_with_vault(terraform, service, size):
    with running_vault() as vault:
        edit = scenes.create_vault_teams(terraform, vault, size)
        _cache_results(terraform, service)
        jobs = RootComparison(f"{size:,} Vault objects", terraform, vault.link)
        jobs.measure(*PLAN, edit)
    jobs.show()
