"""The counts of the everyday jobs that tests/figures times."""

import pytest

from tests.bench.results import CLOUD_REQUESTS, CONSTANT, PLANNED_INSTANCES
from tests.support.clouds.cloud import running_cloud
from tests.support.clouds.live_cloud import LiveCloud
from tests.support.clouds.real_services import running_kubernetes
from tests.support.clouds.rest_cloud import running_rest_cloud
from tests.support.estates.measuring import settle
from tests.support.modules import loops, scenes
from tests.support.modules.scoped_plans import run
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.teams.merges import WORKFLOW, Pipeline

pytestmark = pytest.mark.bench

_PLAN, _APPLY = "plan -changed -out ../plan", "apply -changed -auto-approve"
_ONE_UPDATE = "0 to add, 1 to change, 0 to destroy"


def _root(meter):
    terraform = meter.folder()
    terraform.point_at(meter.server.backend().address)
    return terraform


def _cache_results(meter, terraform):
    run(terraform, "plan -changed -refresh")
    settle(meter.server.superuser)


def test_jobs_with_services(meter):
    """The size is the number of objects."""
    for size in (20, 200):
        terraform = _root(meter)
        edit = scenes.create_services(terraform, meter.cloud.url, size)
        _cache_results(meter, terraform)
        for line in (_PLAN, _APPLY, "apply -f s0.tf -auto-approve"):
            edit()
            with meter.counting(f"kl {line}", size, growth=CONSTANT):
                assert _ONE_UPDATE in run(terraform, line).out
        for line in ("plan", "refresh", "state list", "output"):
            with meter.counting(f"kl {line}", size):
                run(terraform, line)


def test_jobs_with_an_organization(meter, results):
    """The size is the number of repositories. A smaller loop would not skip its entries."""
    size, meter.cloud.has_etags = 150, True
    terraform = _root(meter)
    edit = scenes.create_organization(terraform, meter.cloud.url, size)
    _cache_results(meter, terraform)
    for line in (_PLAN, _APPLY):
        edit()
        with meter.counting(f"kl {line}", size):
            printed = run(terraform, line, fault=loops.COUNT_INSTANCES).out
        assert _ONE_UPDATE in printed
        results.add(f"kl {line}", PLANNED_INSTANCES, size, loops.planned_instances(printed))


def test_jobs_with_aws(meter, results):
    """The size is the number of objects."""
    size, terraform = 30, _root(meter)
    with running_cloud() as url:
        cloud = LiveCloud(url)
        edit = scenes.create_aws_services(terraform, url, size)
        _cache_results(meter, terraform)
        edit()
        before = cloud.requests()
        with meter.counting(f"kl {_APPLY}", size):
            assert _ONE_UPDATE in run(terraform, _APPLY).out
        results.add("its requests to AWS", CLOUD_REQUESTS, size, cloud.requests() - before)


def test_jobs_with_helm(meter, results):
    """The size is the number of releases. The edit concerns none of them."""
    with running_kubernetes() as kubernetes:
        for size in (1, 10):
            terraform = _root(meter)
            edit = scenes.create_releases(terraform, kubernetes, size)
            _cache_results(meter, terraform)
            edit()
            kubernetes.link.requests.clear()
            with meter.counting(f"kl {_PLAN}", size, growth=CONSTANT):
                assert _ONE_UPDATE in run(terraform, _PLAN).out
            requests = len(kubernetes.link.requests)
            results.add("its requests to Kubernetes", CLOUD_REQUESTS, size, requests, CONSTANT)


def test_merge_after_the_nightly_job(database, results, tmp_path):
    """The size is the number of objects in each of six roots. The edit changes one object.

    If the example's nightly job left the pull requests unprepared, they would read all objects.
    """
    plan_job, apply_job = WORKFLOW
    with running_server(database, KL_AUTH="database") as server:
        for size in (4, 40):
            pipeline = Pipeline(tmp_path.resolve() / f"roots{size}", Guarded(server))
            with running_rest_cloud() as cloud:
                pipeline.create_small_roots(cloud, cloud.url, size)
                pipeline.run_nightly_job()
                pipeline.edit(["dns"], "second")
                plan = pipeline.run(plan_job, may_write=False)
                apply = pipeline.run(apply_job, may_write=True)
                assert cloud.objects["/dns/release"]["value"] == "second"
            assert pipeline.initialized_roots() == {"dns"}
            results.add("the plan job", CLOUD_REQUESTS, size, plan.requests, CONSTANT)
            results.add("the apply job", CLOUD_REQUESTS, size, apply.requests, CONSTANT)
