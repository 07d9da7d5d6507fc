"""A Helm release is always planned only if its plan can differ without an edit."""

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.files.fingerprints import Fingerprints, Surroundings
from pyengine.client.configuration.graph.statements import Statements
from pyengine.client.configuration.syntax.addresses import Node

LOCAL = 'chart = "./charts/web"\n'
PUBLISHED = 'chart = "web"\nrepository = "https://charts.example.com"\n'


def _fingerprint(top, arguments, others="", always_plan=()):
    (top / "charts/web").mkdir(parents=True, exist_ok=True)
    (top / "charts/web/Chart.yaml").touch()
    (top / "main.tf").write_text(
        'variable "pinned" { default = "1.2.3" }\n'
        'data "external" "x" {}\n'
        f'resource "helm_release" "a" {{\n{arguments}\n}}\n{others}\n'
    )
    checkout, around = Checkout(top), Surroundings(None, None, {}, always_plan)
    fingerprints = Fingerprints(checkout, Statements(checkout), checkout.variables, around)
    return fingerprints.of(Node("", "helm_release.a"))


@pytest.mark.parametrize(
    "arguments",
    [
        LOCAL,
        LOCAL + "upgrade_install = false\ndependency_update = null",
        LOCAL + "for_each = data.external.x.result",
        'for_each = toset(["web"])\nchart = "${path.module}/charts/${each.key}"',
        PUBLISHED + 'version = "v1.2.3-rc.1"',
        PUBLISHED + "version = var.pinned",
        PUBLISHED + 'for_each = { a = "1.0.0", b = "2.0.0" }\nversion = each.value',
        'chart = "oci://charts.example.com/web"\nversion = "1.2.3"',
    ],
)
def test_a_local_chart_or_an_exact_version_is_cached(tmp_path, arguments):
    assert _fingerprint(tmp_path, arguments).volatile is None


@pytest.mark.parametrize(
    "arguments",
    [
        PUBLISHED,
        PUBLISHED + 'version = "1.2"',
        PUBLISHED + 'version = "~1.2.3"',
        PUBLISHED + 'version = "1.2.3 - 1.4.0"',
        PUBLISHED + "version = data.external.x.id",
        PUBLISHED + 'for_each = { a = "1.0.0", b = null }\nversion = each.value',
        'chart = "stable/web"',
        'chart = "charts"\nrepository = "https://charts.example.com"',
        'chart = "https://charts.example.com/latest.tgz"\nversion = "1.2.3"',
        'chart = data.external.x.id\nversion = "1.2.3"',
        'chart = "/"',
        LOCAL + "upgrade_install = true",
        LOCAL + "dependency_update = data.external.x.id",
    ],
)
def test_any_other_release_is_always_planned(tmp_path, arguments):
    assert _fingerprint(tmp_path, arguments).volatile


@pytest.mark.parametrize(
    "setting", ["experiments = { manifest = true }", "experiments {\nmanifest = true\n}"]
)
def test_an_experiment_of_the_provider_asks_the_cluster(tmp_path, setting):
    assert _fingerprint(tmp_path, LOCAL, f'provider "helm" {{\n{setting}\n}}').varies
    assert not _fingerprint(tmp_path, LOCAL, f'provider "kubernetes" {{\n{setting}\n}}').varies


def test_the_environment_can_turn_on_the_experiment(tmp_path, monkeypatch):
    monkeypatch.setenv("TF_X_HELM_MANIFEST", "true")
    assert _fingerprint(tmp_path, LOCAL).varies


def test_always_plan_has_no_exception(tmp_path):
    assert _fingerprint(tmp_path, LOCAL, always_plan=["helm_*"]).varies
