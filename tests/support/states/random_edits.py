"""Random edits of state documents, whose values are *words* that can be found again.

A word is unique and plain, so the views show it until it is marked as sensitive.
"""

import itertools
import re

from tests.support.states.documents import instance, output, remote_state, resource, state

WORD = re.compile(r"green-[a-z]+-\d+-apple")
# Kilolock has a schema of the first type, and none of the second.
PROVIDERS = {
    "aws_sqs_queue": "registry.terraform.io/hashicorp/aws",
    "acme_widget": "registry.terraform.io/acme/acme",
}
_OWNER = {"type": "index", "value": {"value": "Owner", "type": "string"}}
_MAX_OUTPUTS = 2
_numbers = itertools.count(1)


def new_word(kind="own"):
    return f"green-{kind}-{next(_numbers)}-apple"


def new_name():
    return f"r{next(_numbers)}"


def new_document(chance, name, upstream, terraform_version):
    """Return a first version, with a few resources and one output."""
    blocks = [_new_block(chance, new_word()) for _ in range(4)]
    if upstream:
        blocks.append(remote_state(upstream))
    document = state(1, *blocks, lineage=name, terraform_version=terraform_version)
    _add_output(document, "own", new_word("output"))
    return document


def managed(document):
    return [block for block in document["resources"] if block["mode"] == "managed"]


def address_of(block):
    return f"{block['type']}.{block['name']}"


def attributes_of(block):
    return block["instances"][0]["attributes"]


def add(chance, document):
    document["resources"].append(_new_block(chance, new_word()))


def update(chance, document):
    attributes = attributes_of(chance.choice(managed(document)))
    attributes["policy"] = new_word()
    attributes["tags"]["Owner"] = new_word()


def replace(chance, document):
    chance.choice(managed(document))["instances"] = [_new_instance(chance, new_word())]


def rename(chance, document):
    chance.choice(managed(document))["name"] = new_name()


def destroy(chance, document):
    document["resources"].remove(chance.choice(managed(document)))


def copy_output(chance, document, upstream_document):
    """Copy outputs of the upstream into a new resource and a new output."""
    shared = [
        value["value"] for name, value in upstream_document["outputs"].items() if name != "leak"
    ]
    # The newest output is the next to be marked.
    block = _new_block(chance, _newest_output(upstream_document)["value"])
    attributes_of(block)["tags"]["Copy"] = chance.choice(shared)
    document["resources"].append(block)
    _add_output(document, "copy", chance.choice(shared))


def mark_attribute(chance, document):
    """Mark an attribute as sensitive, and return its word."""
    [marked] = chance.choice(managed(document))["instances"]
    attributes = marked["attributes"]
    choices = [
        (attributes["policy"], [_step("policy")]),
        (attributes["tags"]["Owner"], [_step("tags"), _OWNER]),
    ]
    if "-own-" in attributes["id"]:  # a mark on a copy would not hide the upstream's output
        choices.append((attributes["id"], [_step("id")]))
    word, path = chance.choice(choices)
    if path not in marked["sensitive_attributes"]:
        marked["sensitive_attributes"].append(path)
    return word


def mark_output(_chance, document):
    """Make the newest of the state's own outputs sensitive, and return its word. Add another."""
    marked = _newest_output(document)
    marked["sensitive"] = True
    _add_output(document, "own", new_word("output"))
    return marked["value"]


def leak(chance, document):
    """Put a new word into an attribute, a tag and a sensitive output, and return it."""
    word = new_word("leak")
    attributes = attributes_of(chance.choice(managed(document)))
    attributes["name"] = attributes["tags"]["Note"] = word
    document["outputs"]["leak"] = output(word, sensitive=True)
    return word


def _new_block(chance, identifier):
    type_name, source = chance.choice(list(PROVIDERS.items()))
    one = _new_instance(chance, identifier)
    return resource(new_name(), one, type=type_name, provider=f'provider["{source}"]')


def _new_instance(chance, identifier):
    region = chance.choice(["eu-west-1", "us-east-1"])
    return instance(
        {
            "id": identifier,
            "arn": f"arn:aws:sqs:{region}:111111111111:{new_name()}",
            "name": new_word(),
            "policy": new_word(),
            # It looks random, so the views show it only while its attribute is exempt.
            "release": "k7Qx" + "".join(chance.choices("9Lm2Vb8Rt4Zp6Hn3", k=18)),
            "tags": {"Owner": new_word()},
        }
    )


def _add_output(document, kind, word):
    """Add an output, and remove the oldest of its kind if there are too many."""
    document["outputs"][f"{kind}_{next(_numbers):06}"] = output(word)
    for name in _output_names(document, kind)[:-_MAX_OUTPUTS]:
        del document["outputs"][name]


def _newest_output(document):
    return document["outputs"][_output_names(document, "own")[-1]]


def _output_names(document, kind):
    return sorted(name for name in document["outputs"] if name.startswith(kind))


def _step(name):
    return {"type": "get_attr", "value": name}
