"""Ask `terraform console` for many values at once, and compare them with kl's."""

import base64
import json
import re
import subprocess
from decimal import Decimal
from unicodedata import normalize

from pyengine.client.configuration.syntax.conversion import UNKNOWN


def caught(expression):
    """Return an expression whose value `decoded` reads, even if Terraform rejects the given one."""
    return f'try(jsonencode([{expression}]), "[]")'


def decoded(printed):
    """Return a list with the value of a `caught` expression, or an empty one after an error."""
    # Terraform also normalizes the JSON text, which joins an accent to the letter of an escape.
    text = re.sub(r"\\.", lambda found: normalize("NFD", found[0]), printed)
    return json.loads(text, parse_float=Decimal)


def evaluate(terraform, expression, flags=()):
    """Return the strings of a list of `caught` expressions.

    Older releases make some errors unknown values, even inside `try`. Those count as errors.
    """
    encoded = "nonsensitive(sensitive(base64encode(text)))"
    done = subprocess.run(
        [*terraform.program, "console", "-no-color", *flags],
        input=f"[for text in {expression} : {encoded}]",
        capture_output=True,
        text=True,
        cwd=terraform.folder,
        env=terraform.environment(),
        check=False,
    )
    assert done.stdout.rstrip().endswith("]"), done.stdout + done.stderr
    lines = re.findall(r'(?m)^  (?:"(.*)"|\(known after apply\)),$', done.stdout)
    return [base64.b64decode(line).decode() or "[]" for line in lines]


def agrees(ours, theirs):
    """Return whether each known part of a plain value is Terraform's, with its type."""
    if isinstance(ours, frozenset):
        ours = sorted(ours)
    if type(ours) is not type(theirs):
        return ours is UNKNOWN
    if isinstance(ours, dict):
        return ours.keys() == theirs.keys() and all(agrees(ours[k], theirs[k]) for k in ours)
    if isinstance(ours, list):
        return len(ours) == len(theirs) and all(map(agrees, ours, theirs))
    return ours == theirs
