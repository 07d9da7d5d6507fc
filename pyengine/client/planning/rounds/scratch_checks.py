"""Prove that a plan behaves in the scratch directory as in the real one, or fall back.

A scoped plan runs in a temporary directory, which has a reduced copy of the configuration (the cut)
and symbolic links to all other files. A block that uses paths or runs a program could notice that.
`before_plan` checks the text of the blocks, and `after_plan` the values that Terraform has
computed. Their FallbackError makes the planner use the real directory.
"""

import os
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.cutting.scratch import Scratch
from pyengine.client.configuration.files.computed_paths import ComputedPaths, FileCall
from pyengine.client.configuration.graph.dependencies import ALL, Configuration
from pyengine.client.configuration.graph.provider_graph import ProviderAddress
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.expressions import (
    CONFIGURATION,
    PATH_NAME,
    file_calls,
    may_name_configuration,
    template_code,
)
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.values.data_files import templates
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.terraform.plan import Plan

# These types run a program during the plan. Only data.external can be sent to the real directory.
_RUN_PROGRAMS: Final = (
    *("data.local_command.", "data.shell_script.", "shell_script.", "data.toolbox_external."),
    *("data.git_repository.", "ko_build."),
)
# These blocks open no file, even if an attribute has a name such as "path".
_OPEN_NOTHING: Final = ("terraform_data.", "null_resource.", "output.", "random_")
# These blocks treat a symbolic link to a directory like the directory.
_FOLLOW_LINKS: Final = (
    "data.archive_file.",
    "archive_file.",
    "data.external.",
    "helm_release.",
    "data.helm_template.",
)


def before_plan(
    configuration: Configuration, cut: Cut, scratch: Scratch, flags: Sequence[str] | None = None
) -> None:
    """Raise FallbackError if the text of a kept item could behave differently in the copy.

    With the plan's `flags`, the computed path of a template can be evaluated.
    """
    # Go takes the working directory from PWD, so abspath() keeps the links in it.
    logical, real = os.environ.get("PWD", ""), str(configuration.directory)
    is_linked = logical not in ("", real) and os.path.realpath(logical) == real
    checked: set[tuple[str, str]] = set()
    for node in sorted(cut.keep):
        if node.key.startswith(_RUN_PROGRAMS):
            raise FallbackError(f"{show(node)} runs a program, which needs the real directory")
        if is_linked and configuration.fact(node, "location") is not None:
            raise FallbackError(f"{show(node)} uses an absolute path, and {logical} has a symlink")
        if scratch.shadow.unlisted and any(item.files for item in configuration.items(node)):
            raise FallbackError(f"{scratch.shadow.unlisted[0]} cannot be listed")
        items = configuration.items(node)
        try:
            _check_templates(
                configuration, node, (use for item in items for use in item.files), checked
            )
        except FallbackError:
            if flags is None:
                raise
            # The pattern of a computed path may match unrelated templates.
            paths = ComputedPaths(configuration, Variables(configuration.directory, flags))
            reads = [read for item in items for read in paths.of_calls(node, item)]
            _check_templates(configuration, node, reads, checked)
        for other, attribute in configuration.edges(node) if scratch.redirected else ():
            if other in scratch.redirected and attribute in (ALL, "working_dir"):
                raise FallbackError(f"{show(node)} reads all attributes of {show(other)}")


def _check_templates(
    configuration: Configuration,
    node: Node,
    reads: Iterable[FileCall],
    checked: set[tuple[str, str]],
) -> None:
    """Raise FallbackError if a node's template uses paths that may differ in the copy.

    kl rewrites such paths in the configuration, but cannot do so in a template. `checked` collects
    the module directories and patterns that need no second look.
    """
    for function, pattern in reads:
        template = (configuration.module_path(node.module), pattern)
        if function != "templatefile" or template in checked:
            continue
        found = templates(configuration, node.module, pattern)
        if found is None:
            raise FallbackError(f"the template of {show(node)} has a path that cannot be resolved")
        if any(_computes_paths(template_code(text)) for text in found):
            raise FallbackError(f"a template of {show(node)} computes paths")
        checked.add(template)


def _computes_paths(code: bytes) -> bool:
    """Return whether a template may use `abspath`, another template or a configuration file."""
    if b"abspath" in code:
        return True
    for function, pattern in file_calls(code):
        may_read_configuration = pattern.endswith(CONFIGURATION) or may_name_configuration(pattern)
        if function == "templatefile" or may_read_configuration:
            return True
    return False


def after_plan(configuration: Configuration, cut: Cut, scratch: Scratch, plan: Plan) -> None:
    """Raise FallbackError if a chosen provider or an evaluated argument makes the copy unsafe."""
    if reason := find_other_provider(configuration, plan, sorted(cut.keep)):
        raise FallbackError(reason)
    for change in plan.changes:
        if change.node in scratch.redirected:
            raise FallbackError(f"{change.address} runs a program during the apply")
        _check_values(scratch, change.node, change.after)
    for node in sorted(cut.keep):
        for values in plan.state.values(node):
            _check_values(scratch, node, values)
    for node, values in plan.state.lost_objects():  # perhaps only the copy lacks its file
        _check_values(scratch, node, values)


def find_other_provider(
    configuration: Configuration, plan: Plan, planned: Iterable[Node]
) -> str | None:
    """Describe a block for which Terraform chose an unexpected provider configuration."""
    for node in planned:
        if node in plan.providers:
            chosen = {plan.providers[node]}
        elif node.kind == "data":  # it was read during the plan
            chosen = set(map(ProviderAddress.parse, plan.state.providers(node)))
        else:
            continue
        expected = configuration.providers.of(node)
        for other in chosen - {expected}:
            return f"{show(node)} uses {other}, where kl expected {expected}"
    return None


def _check_values(scratch: Scratch, node: Node, values: Any) -> None:  # noqa: ANN401 - any value
    """Raise FallbackError if a string names the scratch directory, or a path that differs there."""
    key, scratch_name = node.key, scratch.data.parent.name
    for name, text in strings_in("", values):
        if scratch_name in text:
            raise FallbackError(f"{show(node)} computes an absolute path")
        if key.startswith(_OPEN_NOTHING) or not PATH_NAME.search(name):
            continue
        if key.startswith("data.external.") and name != "working_dir":
            continue
        difference = scratch.shadow.difference_at(text)
        if difference == "cut":
            raise FallbackError(f"{name} of {show(node)} points to configuration files")
        if difference == "linked" and not key.startswith(_FOLLOW_LINKS):
            raise FallbackError(
                f"{name} of {show(node)} is a directory that would be a symlink in kl's copy"
            )


def strings_in(name: str, value: object) -> Iterator[tuple[str, str]]:
    """Yield each string in a value with the name of its attribute."""
    todo = [(name, value)]
    while todo:
        name, value = todo.pop()
        if isinstance(value, str):
            yield name, value
        elif isinstance(value, list):
            todo += ((name, inner) for inner in value)
        elif isinstance(value, dict):
            todo += value.items()
