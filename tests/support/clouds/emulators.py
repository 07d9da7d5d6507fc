"""Emulators of Google Cloud Storage and Azure Blob Storage on loopback, and buckets in them.

Every client gets explicit credentials. Without them, the SDKs would ask metadata servers.
"""

import os
import socket
import subprocess
import tempfile
from base64 import b64encode
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import httpx
from azure.storage.blob import ContainerClient, generate_container_sas

from tests.support.processes.waiting import wait_for
from tests.support.servers.daemons import free_ports, require
from tests.support.states.documents import encoded

ACCOUNT = "acme"
ACCOUNT_KEY = b64encode(b"the key of the emulator").decode()


def use_emulators(monkeypatch):
    """Replace the user's credentials for both clouds."""
    for name in list(os.environ):
        if name.startswith(("GOOGLE_", "AZURE_", "ARM_", "STORAGE_EMULATOR")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("GOOGLE_OAUTH_ACCESS_TOKEN", "test")
    monkeypatch.setenv("AZURE_STORAGE_KEY", ACCOUNT_KEY)


def running_gcs():
    (port,) = free_ports(1)
    options = f"-scheme http -backend memory -host 127.0.0.1 -port {port}"
    options += f" -public-host 127.0.0.1:{port} -external-url http://127.0.0.1:{port}"
    return _running([require("fake-gcs-server"), *options.split()], port)


def running_azurite():
    (port,) = free_ports(1)
    options = "--disableTelemetry --skipApiVersionCheck --inMemoryPersistence --silent"
    options += f" --blobHost 127.0.0.1 --blobPort {port}"
    return _running([require("azurite-blob"), *options.split()], port)


@contextmanager
def _running(command, port):
    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    env = os.environ | {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{ACCOUNT_KEY}"}
    quiet = dict.fromkeys(("stdout", "stderr"), subprocess.DEVNULL)
    with (
        tempfile.TemporaryDirectory() as directory,
        subprocess.Popen(command, cwd=directory, env=env, **quiet) as process,
    ):
        try:
            wait_for(is_listening, 120)
            yield f"http://127.0.0.1:{port}"
        finally:
            process.kill()


class GoogleBucket:
    """A new bucket with versioning, in which `live/ROOT` is the prefix of each root module."""

    backend = "gcs"

    def __init__(self, endpoint):
        self.name, self.endpoint = uuid4().hex, endpoint
        self.url = f"gs://{self.name}"
        self.arguments = f"{self.url}/live", f"-endpoint={endpoint}"
        bucket = {"name": self.name, "versioning": {"enabled": True}}
        httpx.post(f"{endpoint}/storage/v1/b", json=bucket).raise_for_status()

    def config(self, root):
        return {"bucket": self.name, "prefix": f"live/{root}"}

    def key(self, root, workspace="default"):
        return f"live/{root}/{workspace}.tfstate"

    def put(self, key, *documents):
        url = f"{self.endpoint}/upload/storage/v1/b/{self.name}/o"
        for document in documents:
            query = {"uploadType": "media", "name": key}
            httpx.post(url, params=query, content=encoded(document)).raise_for_status()

    def delete(self, key):
        httpx.delete(f"{self.endpoint}/storage/v1/b/{self.name}/o/{key}").raise_for_status()

    @contextmanager
    def locked(self, key):
        lock = key.replace(".tfstate", ".tflock")
        self.put(lock, {"ID": "1"})
        yield
        self.delete(lock)


class AzureContainer:
    """A new container, written as by the azurerm backend with `snapshot = true`."""

    backend = "azurerm"

    def __init__(self, endpoint):
        self.name = uuid4().hex
        self.url = f"{endpoint}/{ACCOUNT}/{self.name}"
        self.arguments = (f"{self.url}/live",)
        credential = {"account_name": ACCOUNT, "account_key": ACCOUNT_KEY}
        self.client = ContainerClient(f"{endpoint}/{ACCOUNT}", self.name, credential)
        self.client.create_container()

    def config(self, root):
        return {"storage_account_name": ACCOUNT, "container_name": self.name, "key": self.key(root)}

    def key(self, root, workspace="default"):
        return f"live/{root}.tfstate" + ("" if workspace == "default" else f"env:{workspace}")

    def put(self, key, *documents):
        blob = self.client.get_blob_client(key)
        if not blob.exists():
            blob.upload_blob(b"")
        for document in documents:
            with self.locked(key) as lease:
                blob.create_snapshot(lease=lease)
                blob.upload_blob(encoded(document), overwrite=True, lease=lease)

    def delete(self, key):
        self.client.delete_blob(key, delete_snapshots="include")

    @contextmanager
    def locked(self, key):
        blob = self.client.get_blob_client(key)
        lease = blob.acquire_lease()
        blob.set_blob_metadata({"terraformlockid": "e30="}, lease=lease)
        yield lease
        blob.set_blob_metadata({}, lease=lease)
        lease.release()

    def sas_token(self, permission="rl"):
        expiry = datetime.now(UTC) + timedelta(days=1)
        return generate_container_sas(
            ACCOUNT, self.name, ACCOUNT_KEY, permission=permission, expiry=expiry
        )
