"""Releases of local charts, on a real cluster, leave -changed narrow."""

from contextlib import contextmanager

import pytest

from tests.support.clouds.real_services import helm
from tests.support.modules.scoped_plans import is_native, kl
from tests.support.processes.waiting import wait_for
from tests.support.teams.branches import APPLY, Team

pytestmark = pytest.mark.costly

# With `disk`, Helm waits until the claim is bound, which only the test can do.
CHART = """
-- {0}/Chart.yaml --
{{apiVersion: v2, name: web, version: 1.0.0}}
-- {0}/claim.txt --
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
-- {0}/templates/claim.yaml --
{{{{ if .Values.disk }}}}{{{{ .Files.Get "claim.txt" }}}}{{{{ end }}}}
"""
RELEASES = """
resource "helm_release" "database" {
  name   = "database"
  chart  = "./charts/web"
  values = [file("database.yaml")]
}
resource "helm_release" "shop" {
  name   = "shop"
  chart  = "./charts/web"
  values = ["colour: red"]
}
-- database.yaml --
disk: false
"""
LOOP = """
resource "helm_release" "service" {
  for_each = toset(["database", "shop", "mail"])
  name     = each.key
  chart    = "./charts/web"
  values   = [file("${each.key}.yaml")]
}
-- database.yaml --
disk: false
-- shop.yaml --
colour: red
-- mail.yaml --
colour: red
"""
CLAIM = "/api/v1/namespaces/default/persistentvolumeclaims/data"
PATCH = {"Content-Type": "application/merge-patch+json"}


@pytest.fixture(autouse=True)
def _empty_cluster(kubernetes):
    """Uninstall the releases of earlier tests. No controller would release their claim."""
    for name in helm(kubernetes, "list", "--short").split():
        helm(kubernetes, "uninstall", name)
    kubernetes.api.patch(CLAIM, json={"metadata": {"finalizers": None}}, headers=PATCH)


@contextmanager
def rollout(engineer, kubernetes):
    engineer.commit("database.yaml", "false", "true")
    with kl(engineer.terraform).running(*APPLY.split()) as running:
        wait_for(lambda: kubernetes.api.get(CLAIM).is_success, 120)
        yield
        bound = {"status": {"phase": "Bound"}}
        kubernetes.api.patch(f"{CLAIM}/status", json=bound, headers=PATCH).raise_for_status()
        assert running.finish().exit_code == 0


def test_a_rollout_blocks_only_those_who_edit_its_files(folder, backend, kubernetes):
    team = Team(folder, backend, RELEASES + CHART.format("charts/web"), services=[kubernetes])
    bob = team.clone("bob")
    with rollout(team.main, kubernetes):
        bob.commit("main.tf", "red", "blue")
        assert "planned 1 of 2 blocks" in bob.kl(APPLY)
        bob.commit("database.yaml", "", "size: 2")
        assert "Error acquiring the state lock" in bob.kl(APPLY, 1)
    assert "colour: blue" in helm(kubernetes, "get", "values", "shop")
    assert "disk: true" in helm(kubernetes, "get", "values", "database")


def test_two_releases_of_one_loop_roll_out_at_once(folder, backend, kubernetes):
    team = Team(folder, backend, LOOP + CHART.format("charts/web"), services=[kubernetes])
    bob = team.clone("bob")
    with rollout(team.main, kubernetes):
        bob.commit("shop.yaml", "red", "blue")
        assert "0 to add, 1 to change" in bob.kl(APPLY)
    assert "colour: blue" in helm(kubernetes, "get", "values", "shop")
    assert "disk: true" in helm(kubernetes, "get", "values", "database")


def test_a_release_is_planned_only_after_an_edit_or_drift(folder, backend, kubernetes):
    text = RELEASES + CHART.format("charts/web") + '-- other.tf --\nR "other" { input = "old" }'
    main = Team(folder, backend, text, services=[kubernetes]).main
    main.commit("other.tf", "old", "new")
    assert "helm_release" not in main.kl(APPLY)

    chart = main.terraform.folder / "charts/web"
    main.commit("charts/web/Chart.yaml", "1.0.0", "1.1.0")
    assert "0 to add, 2 to change" in main.kl("plan -changed -refresh")
    helm(kubernetes, "upgrade", "shop", chart)
    main.commit("charts/web/Chart.yaml", "1.1.0", "1.0.0")
    main.kl("refresh")
    assert "0 to add, 1 to change" in main.terraform("plan")
    assert "0 to add, 1 to change" in main.kl("plan -changed -refresh")


def test_a_chart_directly_below_the_root_module_is_planned_in_the_copy(folder, backend, kubernetes):
    release = 'resource "helm_release" "app" {\nname = "app"\nchart = "${path.module}/chart"\n}\n'
    text = release + 'R "unrelated" {}' + CHART.format("chart")
    main = Team(folder, backend, text, services=[kubernetes]).main
    main.commit("chart/Chart.yaml", "1.0.0", "1.1.0")
    main.commit("main.tf", 'name = "app"', 'name = "app"\nversion = "1.1.0"')
    printed = main.kl(APPLY)
    assert is_native(printed)
    assert "planned 1 of 2 blocks" in printed
    assert "web-1.1.0" in helm(kubernetes, "list")
