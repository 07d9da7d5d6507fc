"""Install a package from conda-forge, without root and without conda.

A lock lets one process install at a time. It unpacks into a staging directory, and renames the
result. So a directory with the final name is complete, even after a process was killed.
"""

import fcntl
import os
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import httpx

from pyengine.errors import KilolockError
from pyengine.network.http_options import CA_ADVICE, proxy_variables
from pyengine.text.extras import install_command
from pyengine.text.pasted import read_trimmed

_LIBRARY: Final = "py-rattler>=0.30,<0.31"  # as in pyproject.toml
_ATTEMPTS: Final = 3
_CHANNEL: Final = "https://conda.anaconda.org/conda-forge"  # where the library finds conda-forge


class DownloadError(Exception):
    """Nothing was installed. The message says why."""


class NotWritableError(DownloadError):
    """The directory for the download cannot be created or changed."""


def install(package: str, version: str, prefix: Path) -> None:
    """Install the newest release of `version` in the directory `prefix`, unless that exists."""
    if prefix.exists():
        return
    _check_settings()
    environment = _download_environment()
    staging = prefix.with_name(f"{prefix.name}.new")
    try:
        prefix.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        with prefix.with_name(f"{prefix.name}.lock").open("a") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                print(f"Waiting for another process to install {prefix}", file=sys.stderr)
                fcntl.flock(lock, fcntl.LOCK_EX)
            if prefix.exists():
                return
            shutil.rmtree(staging, ignore_errors=True)
            try:
                _download(package, version, staging, prefix, lock.fileno(), environment)
                (staging / "prefix").rename(prefix)
            finally:
                shutil.rmtree(staging, ignore_errors=True)
    except OSError as exc:
        raise NotWritableError(f"cannot write to {prefix.parent}: {exc.strerror}") from exc


def _check_settings() -> None:
    """Read only the environment: a cloned repository must not choose where binaries come from."""
    allowed = os.environ.get("KL_DOWNLOADS") or "auto"
    if allowed == "never":
        raise DownloadError("KL_DOWNLOADS is never")
    if allowed != "auto":
        raise DownloadError(f"invalid KL_DOWNLOADS {allowed!r}: use auto, never")
    if find_spec("rattler") is None:
        raise DownloadError(
            f"Kilolock's extra postgresql is missing; add it with: {install_command(_LIBRARY)}"
        )


def _download_environment() -> dict[str, str]:
    """Return the variables of download.py: the checked mirror, and the proxy that kl would use."""
    mirror = read_trimmed(os.environ, "KL_CONDA_CHANNEL")
    try:
        url = httpx.URL(mirror or _CHANNEL)
    except httpx.InvalidURL:  # its message may repeat a password
        url = httpx.URL()
    # A bare name would be someone else's channel, and files are unpacked without a checksum.
    if url.scheme not in ("http", "https") or not url.host:
        raise DownloadError("invalid KL_CONDA_CHANNEL: use an https:// or http:// URL")
    try:
        return proxy_variables(url, os.environ) | {"KL_CONDA_CHANNEL": mirror}
    except KilolockError as exc:
        raise DownloadError(exc.message) from None


def _download(
    package: str, version: str, staging: Path, prefix: Path, lock: int, environment: dict[str, str]
) -> None:
    """Run download.py, and run it again after a broken response. Finished packages are kept."""
    script = Path(__file__).with_name("download.py")
    for _ in range(_ATTEMPTS):
        shutil.rmtree(staging / "prefix", ignore_errors=True)
        done = subprocess.run(
            [sys.executable, "-E", "-P", script, package, version, staging, prefix],
            check=False,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            env=environment,
            pass_fds=[lock],  # if we are killed, the next process must wait for this child
            umask=0o022,  # under root, PostgreSQL runs as another user
        )
        if done.returncode == 0:
            return
        # The library repeats a failed request, but not one whose response ends too early.
        if "response body" not in done.stdout:
            break

    reason = " ".join(done.stdout.split()).rstrip(".")
    if "invalid peer certificate" in reason:
        reason += f". {CA_ADVICE}"
    raise DownloadError(reason or f"the download exited with code {done.returncode}")
