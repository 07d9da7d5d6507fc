"""Choose the encryption that an upload to S3 names.

A bucket's policy may deny uploads that name none, even if the bucket has a default encryption.
Terraform then has `encrypt = true`, which kl cannot see. Always naming AES256 would override a
default KMS key, so kl names only an encryption that the bucket already uses.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from posixpath import commonpath
from typing import Any, Final

from botocore.exceptions import ClientError

# Arguments of PutObject.
Encryption = dict[str, Any]

_ARGUMENTS: Final = ("ServerSideEncryption", "SSEKMSKeyId", "BucketKeyEnabled")


def encryptions_to_try(
    client: Any,  # noqa: ANN401 - the SDK has no types
    bucket: str,
    key: str,
    listed_keys: Iterable[str],
    *,
    exists: bool,
) -> Iterator[Encryption]:
    """Yield the encryption for an upload, and then others for the case that S3 denies it."""
    own = _of_object(client, bucket, key) if exists else {}
    yield own
    if own:  # a replaced object never gets another key
        return

    # Terraform's role often may not read the default, and the policy may demand something else.
    with suppress(ClientError):
        if default := _of_bucket(client, bucket):
            yield default
    states = (other for other in listed_keys if other.endswith(".tfstate") and other != key)
    nearest = max(states, key=lambda other: _shared_length(other, key), default=None)
    with suppress(ClientError):
        if nearest and (of_nearest := _of_object(client, bucket, nearest)):
            yield of_nearest


def _shared_length(first: str, second: str) -> int:
    """Return the length of the directory that two keys have in common."""
    return len(commonpath([f"/{first}", f"/{second}"]))


def _of_object(client: Any, bucket: str, key: str) -> Encryption:  # noqa: ANN401
    found = client.head_object(Bucket=bucket, Key=key)
    return {name: found[name] for name in _ARGUMENTS if name in found}


def _of_bucket(client: Any, bucket: str) -> Encryption:  # noqa: ANN401
    settings = client.get_bucket_encryption(Bucket=bucket)
    for rule in settings.get("ServerSideEncryptionConfiguration", {}).get("Rules", ()):
        if default := rule.get("ApplyServerSideEncryptionByDefault"):
            encryption = {"ServerSideEncryption": default["SSEAlgorithm"]}
            if default.get("KMSMasterKeyID"):
                encryption["SSEKMSKeyId"] = default["KMSMasterKeyID"]
            return encryption
    return {}
