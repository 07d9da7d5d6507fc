"""A root module of examples/big-state, whose state is uploaded instead of applied."""

import subprocess
import sys
from pathlib import Path

FILE = "service_001.tf"
ONE_BLOCK = ('"service_001:', '"edited:')

_GENERATOR = Path(__file__).parents[3] / "examples/big-state/generate.py"


def create(terraform, backend, files, resources_per_file):
    """Write the configuration, upload its state, and initialize the directory."""
    arguments = (terraform.folder, backend.address, str(files), str(resources_per_file))
    subprocess.run([sys.executable, _GENERATOR, *arguments], check=True)
    backend.post((terraform.folder / "applied.tfstate").read_bytes()).raise_for_status()
    terraform("init")


def edit(terraform, old, new):
    """Replace the first occurrence of a text in FILE."""
    text = (terraform.folder / FILE).read_text()
    assert old in text
    terraform.write(text.replace(old, new, 1), FILE)
