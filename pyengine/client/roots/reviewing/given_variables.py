"""Stop an apply that has forgotten a -var or -var-file of its review.

Terraform's saved plan keeps the values of its variables. A review file does not, because they may
be secret. So after `kl plan -var tag=v2`, an apply without that flag would deploy the variable's
*fallback*: its value from a [[root]] table or an automatic variable file, or else its default.

The review file therefore names each variable that a flag has set to something other than its
fallback. The apply must set those too, with a flag or with TF_VAR_NAME.
"""

import os
from collections.abc import Iterable, Sequence

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.bodies import body_in
from pyengine.client.configuration.values.evaluation import UNKNOWN, Value, Values
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.roots.root import DiscoveredRoot


def find_given(root: DiscoveredRoot, unbound: Sequence[str] = ()) -> list[str]:
    """Return the names of the variables that the apply of this root's plan must set again."""
    checkout = root.checkout
    if checkout is None:
        return []
    fallbacks = _read_fallbacks(root)
    names = []
    for node in checkout.root("var"):
        name = node.key.removeprefix("var.")
        is_free = checkout.fact(node, "ephemeral") == "true" or node.key in unbound
        if is_free or not _is_set_by_flag(name, checkout.variables, fallbacks):
            continue
        if _may_have_other_fallback(name, checkout, fallbacks):
            names.append(name)
    return sorted(names)


def find_forgotten(root: DiscoveredRoot, given: Iterable[str]) -> list[str]:
    """Return the `given` variables that this command leaves at their fallback, as inputs."""
    if root.checkout is None:
        return []
    fallbacks = _read_fallbacks(root)
    forgotten = []
    for name in given:
        # Every other assignment overrides the environment.
        is_from_environment = f"TF_VAR_{name}" in os.environ and name not in fallbacks.texts
        if not (is_from_environment or _is_set_by_flag(name, root.checkout.variables, fallbacks)):
            forgotten.append(f"var.{name}")
    return forgotten


def _read_fallbacks(root: DiscoveredRoot) -> Variables:
    """Return the assignments that the root has in every job: those in the repository's files."""
    return Variables(root.directory, root.flags, with_environment=False)


def _is_set_by_flag(name: str, variables: Variables, fallbacks: Variables) -> bool:
    """Return whether a flag of the command, or of TF_CLI_ARGS, may assign a variable."""
    if variables.unreadable.keys() - fallbacks.unreadable.keys():  # a pipe may set any variable
        return True
    without_flags = len(fallbacks.texts.get(name, ()))
    if f"TF_VAR_{name}" in os.environ:
        without_flags += 1
    return len(variables.texts.get(name, ())) > without_flags


def _may_have_other_fallback(name: str, checkout: Checkout, fallbacks: Variables) -> bool:
    """Return whether a variable has a fallback that kl cannot prove equal to its value."""
    key = f"var.{name}"
    declaration = body_in(checkout.module(""), key)
    if not ("default" in declaration or name in fallbacks.texts or fallbacks.unreadable):
        return False  # Terraform refuses to plan without a value

    variables = checkout.variables
    if variables.unreadable:
        return True
    # kl evaluates no fractions, but the same text has the same value.
    text = variables.texts[name][-1]
    if name in fallbacks.texts:
        has_same_text = text == fallbacks.texts[name][-1]
    else:
        as_flag = f'raw "{declaration.text("default")}"'.encode()
        has_same_text = declaration.text("type") == "number" and text == as_flag
    if has_same_text:
        return False
    return not _is_same(Values(checkout, variables).of(key), Values(checkout, fallbacks).of(key))


def _is_same(one: Value, other: Value) -> bool:
    """Compare two values. Unlike with `==`, UNKNOWN equals nothing, and true is not 1."""
    if one is UNKNOWN or type(one) is not type(other):
        return False
    if isinstance(one, dict):
        return one.keys() == other.keys() and all(_is_same(one[key], other[key]) for key in one)
    if isinstance(one, list):
        return len(one) == len(other) and all(map(_is_same, one, other))
    return bool(one == other)
