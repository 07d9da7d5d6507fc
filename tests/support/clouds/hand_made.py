"""Create one object of each type that `kl refresh -unmanaged` lists, outside Terraform."""

import io
import json
import zipfile

import boto3

REGION = "eu-west-1"
SECRET = "planted-secret-walnut"
TAGS = {"team": "data"}
_PAIRS = [{"Key": key, "Value": value} for key, value in TAGS.items()]
_TRUST = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "*"}}
_ALLOW = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}


class Hands:
    """Clients for the moto at a URL."""

    def __init__(self, url):
        self._url = url
        self._session = boto3.Session("test", "test")

    def client(self, service, region=REGION):
        return self._session.client(service, region, endpoint_url=self._url)

    def create_everything(self):
        """Return the ID of the new object of each type. Two more must not be listed."""
        made = self._create_identities() | self._create_network()
        role = self.client("iam").get_role(RoleName="hand")["Role"]["Arn"]
        self.client("ssm").put_parameter(Name="hand", Type="SecureString", Value=SECRET)
        self.client("kms").create_key(Description="Default key that protects my S3 objects")
        return (
            made
            | self._create_storage()
            | self._create_compute(role, made["aws_subnet"])
            | self._create_entrances()
        )

    def _create_identities(self):
        iam = self.client("iam")
        iam.create_role(RoleName="hand", AssumeRolePolicyDocument=_policy(_TRUST))
        iam.create_user(UserName="hand")
        policy = iam.create_policy(PolicyName="hand", PolicyDocument=_policy(_ALLOW))
        return {
            "aws_iam_role": "hand",
            "aws_iam_user": "hand",
            "aws_iam_policy": policy["Policy"]["Arn"],
            "aws_iam_access_key": iam.create_access_key(UserName="hand")["AccessKey"][
                "AccessKeyId"
            ],
        }

    def _create_network(self):
        ec2 = self.client("ec2")
        vpc = ec2.create_vpc(CidrBlock="10.9.0.0/16", **_tagged("vpc"))["Vpc"]["VpcId"]
        subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.9.1.0/24")["Subnet"]["SubnetId"]
        group = ec2.create_security_group(
            GroupName="hand", Description="x", VpcId=vpc, **_tagged("security-group")
        )
        gateway = ec2.create_nat_gateway(SubnetId=subnet, ConnectivityType="private")
        endpoint = ec2.create_vpc_endpoint(VpcId=vpc, ServiceName=f"com.amazonaws.{REGION}.s3")
        balancer = self.client("elbv2").create_load_balancer(
            Name="hand", Subnets=[subnet], Tags=_PAIRS
        )
        return {
            "aws_vpc": vpc,
            "aws_subnet": subnet,
            "aws_security_group": group["GroupId"],
            "aws_nat_gateway": gateway["NatGateway"]["NatGatewayId"],
            "aws_vpc_endpoint": endpoint["VpcEndpoint"]["VpcEndpointId"],
            "aws_lb": balancer["LoadBalancers"][0]["LoadBalancerArn"],
        }

    def _create_storage(self):
        s3 = self.client("s3")
        s3.create_bucket(Bucket="hand", CreateBucketConfiguration={"LocationConstraint": REGION})
        s3.put_bucket_tagging(Bucket="hand", Tagging={"TagSet": _PAIRS})
        self.client("dynamodb").create_table(
            TableName="hand",
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            Tags=_PAIRS,
        )
        self.client("ecr").create_repository(repositoryName="hand")
        self.client("logs").create_log_group(logGroupName="/hand", tags=TAGS | {"password": SECRET})
        volume = self.client("ec2").create_volume(
            AvailabilityZone=f"{REGION}a", Size=1, **_tagged("volume")
        )
        secret = self.client("secretsmanager").create_secret(
            Name="hand", SecretString=SECRET, Tags=_PAIRS
        )
        return {
            "aws_s3_bucket": "hand",
            "aws_dynamodb_table": "hand",
            "aws_ecr_repository": "hand",
            "aws_cloudwatch_log_group": "/hand",
            "aws_ebs_volume": volume["VolumeId"],
            "aws_secretsmanager_secret": secret["ARN"],
            "aws_kms_key": self.client("kms").create_key()["KeyMetadata"]["KeyId"],
            "aws_sqs_queue": self.client("sqs").create_queue(QueueName="hand", tags=TAGS)[
                "QueueUrl"
            ],
            "aws_sns_topic": self.client("sns").create_topic(Name="hand", Tags=_PAIRS)["TopicArn"],
        }

    def _create_compute(self, role, subnet):
        code = io.BytesIO()
        with zipfile.ZipFile(code, "w") as archive:
            archive.writestr("a.py", "")
        self.client("lambda").create_function(
            FunctionName="hand",
            Runtime="python3.12",
            Role=role,
            Handler="a.b",
            Code={"ZipFile": code.getvalue()},
            Environment={"Variables": {"A": SECRET}},
            Tags=TAGS,
        )
        self.client("eks").create_cluster(
            name="hand", roleArn=role, resourcesVpcConfig={"subnetIds": [subnet]}
        )
        self.client("glue").create_job(Name="hand", Role=role, Command={"Name": "glueetl"})
        project = self.client("codebuild").create_project(
            name="hand",
            source={"type": "S3", "location": "hand/a.zip"},
            artifacts={"type": "NO_ARTIFACTS"},
            environment={
                "type": "LINUX_CONTAINER",
                "image": "a",
                "computeType": "BUILD_GENERAL1_SMALL",
            },
            serviceRole=role.replace("role/", "role/service-role/"),
        )
        cluster = self.client("kafka").create_cluster(
            ClusterName="hand",
            KafkaVersion="3.6.0",
            NumberOfBrokerNodes=1,
            BrokerNodeGroupInfo={"ClientSubnets": [subnet], "InstanceType": "kafka.t3.small"},
        )
        instances = self.client("ec2").run_instances(
            ImageId="ami-12c6146b", MinCount=1, MaxCount=1, SubnetId=subnet, **_tagged("instance")
        )
        return {
            "aws_lambda_function": "hand",
            "aws_eks_cluster": "hand",
            "aws_glue_job": "hand",
            "aws_codebuild_project": project["project"]["arn"],
            "aws_msk_cluster": cluster["ClusterArn"],
            "aws_instance": instances["Instances"][0]["InstanceId"],
        }

    def _create_entrances(self):
        zone = self.client("route53").create_hosted_zone(Name="hand.example", CallerReference="a")
        origin = {
            "Id": "a",
            "DomainName": "hand.s3.amazonaws.com",
            "S3OriginConfig": {"OriginAccessIdentity": ""},
        }
        distribution = self.client("cloudfront").create_distribution(
            DistributionConfig={
                "CallerReference": "a",
                "Origins": {"Quantity": 1, "Items": [origin]},
                "DefaultCacheBehavior": {
                    "TargetOriginId": "a",
                    "ViewerProtocolPolicy": "allow-all",
                },
                "Comment": "hand",
                "Enabled": False,
            }
        )
        http_api = self.client("apigatewayv2").create_api(Name="hand", ProtocolType="HTTP")
        return {
            "aws_route53_zone": zone["HostedZone"]["Id"].removeprefix("/hostedzone/"),
            "aws_cloudfront_distribution": distribution["Distribution"]["Id"],
            "aws_api_gateway_rest_api": self.client("apigateway").create_rest_api(name="hand")[
                "id"
            ],
            "aws_apigatewayv2_api": http_api["ApiId"],
        }


def _policy(statement):
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def _tagged(kind):
    return {"TagSpecifications": [{"ResourceType": kind, "Tags": _PAIRS}]}
