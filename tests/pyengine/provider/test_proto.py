"""The generated code is what `make proto` generates."""

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]


@pytest.mark.parametrize("directory", ["pyengine/provider/proto", "pyengine/client/terraform"])
def test_generated_code_is_reproduced_byte_for_byte(tmp_path: Path, directory: str) -> None:
    protos = sorted(str(path.relative_to(ROOT)) for path in (ROOT / directory).glob("*.proto"))
    out = [f"--python_out={tmp_path}", f"--pyi_out={tmp_path}"]
    subprocess.run(
        [sys.executable, "-m", "grpc_tools.protoc", "-I", ".", *out, *protos], cwd=ROOT, check=True
    )
    made = sorted(path.name for path in (tmp_path / directory).iterdir())
    kept = sorted(path.name for path in (ROOT / directory).glob("*_pb2.py*"))
    assert made == kept
    for name in made:
        assert (tmp_path / directory / name).read_bytes() == (ROOT / directory / name).read_bytes()
