"""A cloud on this machine, and the real provider for it if it is installed."""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from pyengine.provider.discovery import SearchPath
from pyengine.provider.errors import ProviderError
from tests.support.modules.terraform import environment
from tests.support.processes.waiting import wait_for

PROVIDER: Final = 'provider["registry.terraform.io/hashicorp/aws"]'
_SERVICES: Final = ("dynamodb", "iam", "s3", "ssm", "sts")
_ARGUMENTS: Final = {
    "region": "eu-west-1",
    "access_key": "test",
    "secret_key": "test",
    "s3_use_path_style": True,
    "skip_credentials_validation": True,
    "skip_requesting_account_id": True,
}


def find_mirror(*sources: str) -> Path | None:
    """Return a folder that has these providers, by default hashicorp/aws.

    KL_TEST_PROVIDER_MIRROR can name it.
    """
    named = os.environ.get("KL_TEST_PROVIDER_MIRROR")
    search = SearchPath.from_environment([Path(named)] if named else [], directory=Path("/"))
    try:
        programs = [search.find(source).executable for source in sources or ("hashicorp/aws",)]
    except ProviderError:
        return None
    mirrors = {program.parents[5] for program in programs}  # HOST/NAMESPACE/TYPE/VERSION/OS_ARCH
    return mirrors.pop() if len(mirrors) == 1 else None


@contextmanager
def running_cloud() -> Iterator[str]:
    """Run moto's server inside the block; lend its URL."""
    command = [sys.executable, "-P", str(Path(__file__).with_name("serial_moto.py"))]
    with (
        tempfile.NamedTemporaryFile() as log,
        subprocess.Popen(command, stdout=log, stderr=log, env=environment()) as process,
    ):
        try:
            found = wait_for(
                lambda: re.search(r"Running on (http://\S+)", Path(log.name).read_text("utf-8"))
            )
            yield found[1]
        finally:
            process.terminate()


def provider_arguments(url: str) -> dict[str, object]:
    """Return the arguments of a provider that sends everything to `url`."""
    return _ARGUMENTS | {"endpoints": [dict.fromkeys(_SERVICES, url)]}


def provider_block(url: str) -> str:
    """Return the same arguments as configuration."""
    lines = "".join(f"  {name} = {json.dumps(value)}\n" for name, value in _ARGUMENTS.items())
    endpoints = "".join(f'    {name} = "{url}"\n' for name in _SERVICES)
    return f"""
terraform {{
  required_providers {{
    aws = {{ source = "registry.terraform.io/hashicorp/aws" }}
  }}
}}
provider "aws" {{
{lines}  endpoints {{
{endpoints}  }}
}}
"""
