"""Create the clients for S3 and DynamoDB."""

import os
from typing import Any

import boto3
import httpx
from botocore.config import Config

from pyengine.network.http_options import proxy_for


def open_client(session: boto3.Session, service: str, **options: str | None) -> Any:  # noqa: ANN401
    """Return a client that uses no proxy where Terraform uses none.

    botocore knows no networks in NO_PROXY, and sends loopback requests to the proxy.
    """
    # Many S3-compatible stores reject AWS's newer checksums. Uploads carry Content-MD5 instead.
    config = Config(
        retries={"mode": "standard"},
        request_checksum_calculation="when_required",
        response_checksum_validation="when_required",
    )
    client = session.client(service, config=config, **options)
    if proxy_for(httpx.URL(client.meta.endpoint_url), os.environ):
        return client
    # Only a client can tell the endpoint, and its proxies cannot be changed.
    return session.client(service, config=config.merge(Config(proxies={})), **options)
