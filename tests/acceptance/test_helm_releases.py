"""Releases of local charts, on a real cluster, leave -changed narrow."""

from contextlib import contextmanager

import pytest

from tests.support.branches import APPLY, Team
from tests.support.real_services import helm
from tests.support.scoped_plans import is_native, kl
from tests.support.waiting import wait_for

pytestmark = pytest.mark.slow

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
CLAIM = "/api/v1/namespaces/default/persistentvolumeclaims/data"


@contextmanager
def rollout(engineer, kubernetes):
    engineer.commit("database.yaml", "false", "true")
    with kl(engineer.terraform).running(*APPLY.split()) as running:
        wait_for(lambda: kubernetes.api.get(CLAIM).is_success, 120)
        yield
        kubernetes.api.patch(
            f"{CLAIM}/status",
            json={"status": {"phase": "Bound"}},
            headers={"Content-Type": "application/merge-patch+json"},
        ).raise_for_status()
        assert running.finish().exit_code == 0


def test_a_rollout_blocks_only_those_who_edit_its_files(folder, backend, kubernetes):
    team = Team(folder, backend, RELEASES + CHART.format("charts/web"), services=[kubernetes])
    bob = team.clone("bob")
    with rollout(team.main, kubernetes):
        bob.commit("main.tf", "red", "blue")
        assert "another run is changing helm_release.database" in bob.kl(APPLY)
        bob.commit("database.yaml", "", "size: 2")
        assert "Error acquiring the state lock" in bob.kl(APPLY, 1)
    assert "colour: blue" in helm(kubernetes, "get", "values", "shop")
    assert "disk: true" in helm(kubernetes, "get", "values", "database")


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
