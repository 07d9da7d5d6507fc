"""Find the Helm releases whose plan depends only on their arguments and on files that kl hashes.

While it plans, the provider loads the chart, and takes only its version. So the plan can differ
only if another chart is loaded, or if one of these settings is on:

- The experiment `manifest` renders the chart against the cluster.
- `upgrade_install` asks the cluster for the installed version.
- `dependency_update` downloads charts.

The sources are `resourceDiff` in helm/resource_release.go of v2.17.0, and `ModifyPlan` in
helm/resource_helm_release.go of v3.1.2.
"""

import os
import re
from typing import Final

from pyengine.client.configuration.graph.bodies import Body, read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.data_files import literal_path
from pyengine.client.configuration.values.evaluation import Values
from pyengine.client.configuration.values.variables import Variables

# Helm reads any other text, such as "1.2", as a range. A published version is assumed to stay.
_EXACT_VERSION: Final = re.compile(r"v?\d+\.\d+\.\d+(?:[-+][\w.+-]+)?")
_ASKING_A_SERVER: Final = ("upgrade_install", "dependency_update")
# With this variable, version 2 has the experiment without a setting in its block.
_EXPERIMENT_VARIABLE: Final = "TF_X_HELM_MANIFEST"


def is_fixed_release(configuration: Configuration, variables: Variables, node: Node) -> bool:
    """Return whether a resource is a Helm release that needs no plan while it is unedited.

    That must hold for each of its instances. A value that kl cannot evaluate proves nothing.
    """
    if node.type != "helm_release" or _may_have_experiments(configuration, node):
        return False
    given = read_body(configuration, node)
    return all(
        _asks_no_server(instance, given) and _has_fixed_chart(configuration, node, instance)
        for instance in Values(configuration, variables).instances_of(node)
    )


def _may_have_experiments(configuration: Configuration, release: Node) -> bool:
    if os.environ.get(_EXPERIMENT_VARIABLE):
        return True
    providers = configuration.providers
    source = providers.of(release).source
    return any(
        providers.source_of(block) == source and "experiments" in read_body(configuration, block)
        for block in configuration.nodes("provider")
    )


def _asks_no_server(instance: Values, given: Body) -> bool:
    settings = (instance.of(given.get(name)) for name in _ASKING_A_SERVER)
    return all(setting in (None, False, "false") for setting in settings)


def _has_fixed_chart(configuration: Configuration, node: Node, instance: Values) -> bool:
    """Return whether an instance has a local chart, or one exact version of a published one."""
    given = read_body(configuration, node)
    chart, repository, version = (
        instance.of(given.get(name)) for name in ("chart", "repository", "version")
    )
    if not isinstance(chart, str):
        return False
    # The provider downloads such an archive, whatever the version says.
    if "://" in chart and not chart.startswith("oci://"):
        return False
    if isinstance(version, str) and _EXACT_VERSION.fullmatch(version):
        return True
    path = literal_path(configuration, node.module, chart)
    return repository in (None, "") and os.path.exists(path)  # noqa: PTH110 - never raises
