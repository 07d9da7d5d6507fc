"""Each value that kl computes for an expression is the one that `terraform console` prints."""

import json
import os

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.arguments import to_native
from pyengine.client.configuration.values.tracing.definitions import Definitions
from pyengine.client.configuration.values.tracing.files import Files
from pyengine.client.configuration.values.tracing.scopes import Scope
from pyengine.client.configuration.values.tracing.traced import is_complete, plain
from pyengine.hcl.quoting import quoted
from tests.support.modules.console import agrees, caught, decoded, evaluate
from tests.support.modules.expressions import Expressions

# An empty collection converts the others, which few random expressions show.
HIDDEN_TYPES = (
    'concat(tolist([1]), compact([""]))',
    'setunion([1], compact([""]))',
    'true ? [1] : compact([""])',
)


def _variables(terraform, expressions, names):
    """Declare variables, and give them values in each possible way. Return the flags."""
    blocks, json_blocks, tfvars, json_tfvars, flags = [], {}, [], {}, []
    for number in range(120):
        kind, constraint, value = expressions.typed(2)
        name, text = f"v{number}", to_native(value, quoted)
        names[kind].append(f"var.{name}")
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
    terraform.write(f"locals {{ all = [{', '.join(map(caught, texts))}] }}\n")
    printed = evaluate(terraform, "local.all", flags)
    (terraform.folder / "main.tf").unlink()
    return list(map(decoded, printed))


@pytest.mark.slow
@pytest.mark.opentofu
def test_each_known_value_is_terraforms(folder):
    first = int(os.environ.get("KL_TEST_SEED", "1000"))
    for seed in range(first, first + int(os.environ.get("KL_TEST_EVALUATIONS", "1"))):
        terraform, expressions = folder(), Expressions(seed, oddity=0.6)
        names = {kind: [] for kind in "SLM"}
        flags = _variables(terraform, expressions, names)
        texts = [name for of_kind in names.values() for name in of_kind]
        texts += [expressions.of("SSLMB"[number % 5], number % 4, names) for number in range(1000)]
        texts += HIDDEN_TYPES
        results = zip(texts, _console(terraform, texts, flags), strict=True)
        checkout = Checkout(terraform.folder, flags)
        definitions = Definitions(checkout, checkout.variables)
        evaluator = Scope(checkout, definitions, Files(checkout, checkout.directory)).evaluator
        valid = [
            (text, plain(evaluator.value(terms.parse(text))), result[0])
            for text, result in results
            if result
        ]
        wrong = [repr(each) for each in valid if not agrees(*each[1:])]
        assert not wrong, "\n".join([f"seed {seed}", *sorted(wrong, key=len)[:10]])
        known = [text for text, ours, _ in valid if is_complete(ours)]
        assert len(known) > 0.6 * len(valid) > 0.3 * len(texts), f"seed {seed}"
