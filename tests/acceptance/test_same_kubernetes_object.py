"""A manifest, a typed resource and a Helm release are recognized in another state."""

import pytest

from tests.support.modules.scoped_plans import kl

pytestmark = pytest.mark.costly

TYPED = """
resource "kubernetes_config_map_v1" "settings" {
  metadata { name = "settings" }
}
"""
MANIFEST = """
resource "kubernetes_manifest" "settings" {
  manifest = {
    apiVersion = "v1"
    kind       = "ConfigMap"
    metadata   = { namespace = "default", name = "settings" }
  }
}
import {
  to = kubernetes_manifest.settings
  id = "apiVersion=v1,kind=ConfigMap,namespace=default,name=settings"
}
"""
OLD_TYPE = TYPED.replace("_v1", "") + (
    'import {\nto = kubernetes_config_map.settings\nid = "default/settings"\n}\n'
)


def test_a_name_warns_and_a_uid_stops(folder, backend, kubernetes):
    def apply(state, text):
        terraform = folder(state)
        kubernetes.configure(terraform)
        terraform.write(text)
        terraform("init")
        kl(terraform)("apply", "-auto-approve")
        return terraform

    typed = apply(backend, TYPED)
    as_manifest = backend.server.backend()
    apply(as_manifest, MANIFEST)
    query = "select resource_id from kl.inventory where state_name = %(name)s"
    assert backend.server.rows(query, name=as_manifest.name) == [("default/settings",)]

    typed.write("")
    planned = kl(typed).attempt("plan")
    assert f"objects whose names the state {as_manifest.name} also has" in planned.err

    as_old_type = backend.server.backend()
    apply(as_old_type, OLD_TYPE)
    applied = kl(typed).attempt("apply", "-auto-approve")
    assert applied.exit_code == 1
    assert f"objects that the state {as_old_type.name} also manages" in applied.err
    assert kubernetes.api.get("/api/v1/namespaces/default/configmaps/settings").is_success


def test_a_release_that_two_states_manage_is_not_uninstalled(folder, backend, kubernetes):
    release = 'resource "helm_release" "web" {\nname = "shared"\nchart = "./web"\n}\n'
    importing = 'import {\nto = helm_release.web\nid = "default/shared"\n}\n'
    second = backend.server.backend()
    old, new = folder(backend), folder(second)
    for terraform, text in ((old, release), (new, release + importing)):
        kubernetes.configure(terraform)
        terraform.write("{apiVersion: v2, name: web, version: 1.0.0}", "web/Chart.yaml")
        terraform.write(text)
        terraform("init")
        kl(terraform)("apply", "-auto-approve")

    old.write("")
    applied = kl(old).attempt("apply", "-auto-approve")
    assert applied.exit_code == 1
    assert f"objects that the state {second.name} also manages" in applied.err
