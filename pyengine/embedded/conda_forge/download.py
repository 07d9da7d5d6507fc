"""Download a package and its dependencies, and unpack them into STAGING/prefix.

This file runs as a separate process, so that Ctrl-C stops it at once, and a server does not keep
the large library in memory. Arguments: package, version, staging directory, final directory.
Progress goes to standard error, and the reason for a failure to standard output.
"""

import asyncio
import base64
import os
import signal
import sys
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

from rattler import Client, Gateway, VirtualPackage, install, solve
from rattler.networking import RetryMiddleware

_REQUEST_SECONDS: Final = 600


async def download(package: str, version: str, staging: Path, prefix: Path) -> None:
    """The library compares each package with the checksum in the channel's index."""
    channel, client = _open_channel()
    mirror = urlsplit(channel).hostname
    source = f"the mirror of conda-forge at {mirror}" if mirror else channel
    print(f"Downloading {package} {version} from {source} into {prefix}", file=sys.stderr)
    records = await solve(
        [channel],
        [f"{package} {version}.*"],
        gateway=Gateway(cache_dir=staging / "index", client=client),
        virtual_packages=VirtualPackage.detect(),
        channel_relations="disabled",  # an index could name further channels
    )
    for record in records:
        if not record.sha256:
            raise ValueError(f"the channel has no SHA-256 checksum for {record.file_name}")
    release = next(record.version for record in records if record.name.normalized == package)
    megabytes = sum(record.size or 0 for record in records) / 1e6
    print(f"Installing {package} {release}: {megabytes:.0f} MB to download", file=sys.stderr)
    await install(
        records,
        staging / "prefix",
        alternative_target_prefix=prefix,  # the path that is written into the binaries
        cache_dir=staging / "packages",
        client=client,
        execute_link_scripts=False,
        show_progress=True,  # only on a terminal
    )
    print(f"Installed {package} {release}", file=sys.stderr)


def _open_channel() -> tuple[str, Client]:
    """Move a mirror's password into a header, because errors and installed files quote the URL."""
    url = urlsplit(os.environ.get("KL_CONDA_CHANNEL") or "conda-forge")
    login, _, host = url.netloc.rpartition("@")
    headers = {}
    if login:
        headers["Authorization"] = f"Basic {base64.b64encode(unquote(login).encode()).decode()}"
    # The library's default client also retries, but would send the user's stored conda logins.
    try:
        client = Client([RetryMiddleware()], headers=headers, timeout=_REQUEST_SECONDS)
    except Exception as exc:  # the library says only "builder error"
        raise ValueError(
            f"cannot load the trusted CAs ({exc}). Install the system's CA certificates, or set"
            " SSL_CERT_FILE to a file that has them"
        ) from exc
    return url._replace(netloc=host).geturl(), client


def main(package: str, version: str, staging: str, prefix: str) -> None:
    """Exit with status 1 after a failure."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    status = 0
    try:
        asyncio.run(download(package, version, Path(staging), Path(prefix)))
    except Exception as exc:  # noqa: BLE001 - the library's errors have no common base class
        print(exc, flush=True)
        status = 1
    os._exit(status)  # the library's threads may still be running, and must not see Python end


if __name__ == "__main__":
    main(*sys.argv[1:])
