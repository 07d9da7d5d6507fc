"""The changes that are made outside Terraform, and that the refresh then finds."""

import boto3

_ACCOUNT = "111122223333"


def change_by_hand(cloud_url: str) -> None:
    """Open a port, publish the database, shorten a retention period, and delete a topic."""
    session = _enter_account(cloud_url)
    ec2, rds, logs, sns = (
        session.client(service, endpoint_url=cloud_url) for service in ("ec2", "rds", "logs", "sns")
    )
    groups = ec2.describe_security_groups(Filters=[{"Name": "group-name", "Values": ["web"]}])
    ssh = {"IpProtocol": "tcp", "FromPort": 22, "ToPort": 22, "IpRanges": [{"CidrIp": "0.0.0.0/0"}]}
    ec2.authorize_security_group_ingress(
        GroupId=groups["SecurityGroups"][0]["GroupId"], IpPermissions=[ssh]
    )
    rds.modify_db_instance(DBInstanceIdentifier="orders", PubliclyAccessible=True)
    logs.put_retention_policy(logGroupName="audit", retentionInDays=7)
    sns.delete_topic(TopicArn=f"arn:aws:sns:eu-west-1:{_ACCOUNT}:shop-alerts")


def _enter_account(cloud_url: str) -> boto3.Session:
    sts = boto3.Session("test", "test", region_name="eu-west-1").client(
        "sts", endpoint_url=cloud_url
    )
    keys = sts.assume_role(
        RoleArn=f"arn:aws:iam::{_ACCOUNT}:role/admin", RoleSessionName="console"
    )["Credentials"]
    return boto3.Session(
        keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"], "eu-west-1"
    )
