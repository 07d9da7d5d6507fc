"""The relay serves the providers for Kubernetes and Helm, which plan and apply as without it."""

import pytest

from tests.support.clouds.real_services import helm
from tests.support.clouds.relay import relaying, shown, was_relayed
from tests.support.modules.scoped_plans import install_providers, write_version

pytestmark = pytest.mark.slow

# The manifest is larger than the 256 KiB up to which gRPC repeats a call.
CLUSTER = """
resource "kubernetes_config_map_v1" "settings" {
  metadata { name = "NAME-settings" }
  data = { version = "{{1=>2}}" }
}
resource "kubernetes_manifest" "large" {
  manifest = merge(provider::kubernetes::manifest_decode(file("large.yaml")), {
    data = { text = format("%0300000d", {{1=>2}}) }
  })
}
resource "helm_release" "shop" {
  name   = "NAME"
  chart  = "./chart"
  values = ["version: {{1=>2}}"]
}
terraform {
  required_providers {
    kubernetes = { source = "hashicorp/kubernetes" }
  }
}
-- large.yaml --
{apiVersion: v1, kind: ConfigMap, metadata: {name: NAME-large, namespace: default}}
-- chart/Chart.yaml --
{apiVersion: v2, name: shop, version: 1.0.0}
"""
DEPRECATED_AND_FAILING = """
provider "kubernetes" { host = "%s" }
resource "kubernetes_config_map" "old" {
  metadata { name = "old" }
}
output "failing" { value = tonumber(kubernetes_config_map.old.metadata[0].name) }
"""


@pytest.fixture
def edited(terraform, backend, kubernetes):
    text = CLUSTER.replace("NAME", backend.name)  # the programs share the cluster
    kubernetes.configure(terraform)
    write_version(terraform, text, 1)
    terraform("init")
    terraform.apply()
    write_version(terraform, text, 2)
    return terraform


@pytest.mark.costly
def test_the_plan_and_the_applies_equal_terraforms(edited, backend, kubernetes):
    kl = relaying(edited)
    edited("plan", "-out=own.plan")
    done = kl.attempt("plan", "-out=kl.plan")
    assert was_relayed(done, "kubernetes", "helm"), done.err
    assert shown(edited, "kl.plan") == shown(edited, "own.plan")

    done = kl.attempt("apply", "-target=helm_release.shop", "-auto-approve")
    assert (done.exit_code, "helm in the apply" in done.err) == (0, True), done
    assert "version: 2" in helm(kubernetes, "get", "values", backend.name)

    done = kl.attempt("apply", "-changed", "-auto-approve")
    assert (done.exit_code, "kubernetes in the apply" in done.err) == (0, True), done
    assert edited.attempt("plan", "-detailed-exitcode").exit_code == 0


def test_a_deprecated_type_does_not_repeat_a_failed_plan(terraform, backend):
    install_providers(terraform, "kubernetes")
    terraform.write(DEPRECATED_AND_FAILING % backend.address)  # the plan sends no request
    terraform("init")
    done = relaying(terraform).attempt("plan", "-changed")
    assert (done.exit_code, was_relayed(done, "kubernetes")) == (1, True), done
    assert "use kubernetes_config_map_v1" in done.out + done.err
    assert "again without the provider relay" not in done.err
