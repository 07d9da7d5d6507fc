"""Each value that kl computes for an expression is the one that `terraform console` prints."""

import base64
import json
import os
import re
import subprocess
from decimal import Decimal
from unicodedata import normalize

import pytest

from pyengine._workflows.configuration.arguments import to_native
from pyengine._workflows.configuration.checkout import Checkout
from pyengine._workflows.configuration.evaluation import UNKNOWN, Values
from pyengine.quoting import quoted
from tests.support.expressions import Expressions


def _variables(terraform, expressions):
    """Declare variables, and give them values in each possible way. Return the flags."""
    blocks, json_blocks, tfvars, json_tfvars, flags = [], {}, [], {}, []
    for number in range(120):
        kind, constraint, value = expressions.typed(2)
        name, text = f"v{number}", to_native(value, quoted)
        expressions.names[kind].append(f"var.{name}")
        body = f"type = {constraint}"
        match number % 8:
            case 0:
                body += f"\ndefault = {text}"
            case 1:
                json_blocks[name] = {"type": constraint, "default": value}
            case 2:
                tfvars.append(f"{name} = {text}\n")
            case 3:
                json_tfvars[name] = value
            case 4:
                is_text = isinstance(value, str) and constraint != "any"
                flags.append(f"-var={name}={value if is_text else text}")
            case 5:
                body = ""
                flags.append(f"-var={name}={text}")
            case 6 | 7:
                body += f"\ndefault = {text}\nnullable = {json.dumps(number % 8 == 6)}"
                tfvars.append(f"{name} = null\n")
        if name not in json_blocks:
            blocks.append(f'variable "{name}" {{\n{body}\n}}\n')
    terraform.write("".join(blocks), "variables.tf")
    terraform.write(json.dumps({"variable": json_blocks}), "variables.tf.json")
    terraform.write("".join(tfvars), "terraform.tfvars")
    terraform.write(json.dumps(json_tfvars), "more.auto.tfvars.json")
    return flags


def _console(terraform, texts, flags):
    """Return a list with the value of each expression, or an empty one if Terraform rejects it."""
    lines = [f'e{number} = try(jsonencode([{text}]), "[]")\n' for number, text in enumerate(texts)]
    names = ", ".join(f"local.e{number}" for number in range(len(texts)))
    terraform.write(f"locals {{\n{''.join(lines)}all = [{names}]\n}}\n")
    done = subprocess.run(
        [*terraform.program, "console", "-no-color", *flags],
        input="base64encode(jsonencode(local.all))",
        capture_output=True,
        text=True,
        cwd=terraform.folder,
        env=terraform.environment(),
        check=False,
    )
    assert done.returncode == 0, done.stderr
    (terraform.folder / "main.tf").unlink()
    printed = json.loads(base64.b64decode(done.stdout.split()[-1]))
    # Terraform also normalizes the JSON text, which joins an accent to the letter of an escape.
    printed = [re.sub(r"\\.", lambda found: normalize("NFD", found[0]), each) for each in printed]
    return [json.loads(each, parse_float=Decimal) for each in printed]


def _agrees(ours, theirs):
    if isinstance(ours, frozenset):
        ours = sorted(ours)
    if type(ours) is not type(theirs):
        return ours is UNKNOWN
    if isinstance(ours, dict):
        return ours.keys() == theirs.keys() and all(_agrees(ours[k], theirs[k]) for k in ours)
    if isinstance(ours, list):
        return len(ours) == len(theirs) and all(map(_agrees, ours, theirs))
    return ours == theirs


@pytest.mark.slow
@pytest.mark.opentofu
def test_each_known_value_is_terraforms(folder):
    first = int(os.environ.get("KL_TEST_SEED", "1000"))
    for seed in range(first, first + int(os.environ.get("KL_TEST_EVALUATIONS", "1"))):
        terraform, expressions = folder(), Expressions(seed)
        flags = _variables(terraform, expressions)
        texts = [name for names in expressions.names.values() for name in names]
        texts += [expressions.any(1 + number % 3) for number in range(1000)]
        results = zip(texts, _console(terraform, texts, flags), strict=True)
        checkout = Checkout(terraform.folder, flags)
        values = Values(checkout, checkout.variables)
        valid = [(text, values.of(text), result[0]) for text, result in results if result]
        wrong = [repr(each) for each in valid if not _agrees(*each[1:])]
        assert not wrong, "\n".join([f"seed {seed}", *sorted(wrong, key=len)[:10]])
        known = [text for text, ours, _ in valid if "UNKNOWN" not in repr(ours)]
        assert len(known) > 0.6 * len(valid) > 0.3 * len(texts), f"seed {seed}"
