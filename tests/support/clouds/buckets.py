"""Buckets and lock tables in moto."""

import os
from contextlib import closing
from uuid import uuid4

import boto3

from tests.support.states.documents import encoded


def aws_variables(url):
    """Return variables that keep AWS clients on `url`, and away from the user's configuration."""
    return {
        "AWS_ENDPOINT_URL": url,
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": "test",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    }


def use_cloud(monkeypatch, url):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in aws_variables(url).items():
        monkeypatch.setenv(name, value)


class Bucket:
    """A new bucket. Call `use_cloud` first."""

    def __init__(self, endpoint, *, versioned=True, name=None):
        self.name = name or uuid4().hex
        self.url = f"s3://{self.name}"
        self.endpoint = endpoint
        self.s3 = boto3.client("s3", endpoint_url=endpoint)
        self.s3.create_bucket(Bucket=self.name)
        if versioned:
            enabled = {"Status": "Enabled"}
            self.s3.put_bucket_versioning(Bucket=self.name, VersioningConfiguration=enabled)

    def put(self, key, *documents, **options):
        for document in documents:
            body = document if isinstance(document, bytes) else encoded(document)
            self.s3.put_object(Bucket=self.name, Key=key, Body=body, **options)

    def get(self, key):
        with closing(self.s3.get_object(Bucket=self.name, Key=key)["Body"]) as body:
            return body.read()

    def delete(self, key, **options):
        self.s3.delete_object(Bucket=self.name, Key=key, **options)

    def versions(self, prefix=""):
        """Return object versions, oldest first."""
        listed = self.s3.list_object_versions(Bucket=self.name, Prefix=prefix)
        return listed.get("Versions", [])[::-1]

    def create_lock_table(self):
        """Create a table with the bucket's name, and return a client."""
        dynamodb = boto3.client("dynamodb", endpoint_url=self.endpoint)
        dynamodb.create_table(
            TableName=self.name,
            KeySchema=[{"AttributeName": "LockID", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "LockID", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        return dynamodb

    def backend_arguments(self, key, more=""):
        """Return the arguments of an s3 backend that talks only to moto."""
        apis = "s3", "sts", "iam", "dynamodb"
        endpoints = ", ".join(f'{api} = "{self.endpoint}"' for api in apis)
        return f"""{{
            bucket = "{self.name}"
            key = "{key}"
            region = "us-east-1"
            endpoints = {{ {endpoints} }}
            use_path_style = true
            skip_credentials_validation = true
            skip_metadata_api_check = true
            skip_requesting_account_id = true
            {more}
        }}"""

    def backend_block(self, key, more=""):
        return f'terraform {{\n  backend "s3" {self.backend_arguments(key, more)}\n}}\n'
