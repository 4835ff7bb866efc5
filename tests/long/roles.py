"""moto with the stack of `daemons/deploy/cloudformation.yaml`, in which each role may do what its policies allow.

usage: roles.py CREDENTIALS REFUSED

Writes a profile for each role, and the profile `owner` that may do anything, to the file CREDENTIALS,
and says on standard error where it listens. From then on, each
request needs one of these roles, and the file REFUSED gets a line for each request that its role does not allow.
A pod gets its role for the token of its service account, as with IRSA.
"""

import base64
import json
import signal
import sys
from fnmatch import fnmatchcase
from pathlib import Path

import boto3
from moto import settings
from moto.iam import access_control
from moto.moto_server.threaded_moto_server import ThreadedMotoServer
from moto.iam.models import iam_backends
from moto.sts.responses import TokenResponse

REGION = "eu-central-1"
TEMPLATE = Path(__file__).parents[2] / "daemons/deploy/cloudformation.yaml"
PARAMETERS = {
    "OidcIssuer": f"oidc.eks.{REGION}.amazonaws.com/id/1",
    "TriggerQueues": f"arn:aws:sqs:{REGION}:123456789012:transfers*",
    "ReplyQueues": f"arn:aws:sqs:{REGION}:123456789012:replies",
    "OutboundQueues": f"arn:aws:sqs:{REGION}:123456789012:shipping*",
    "BackupBucket": "backups",
    "BulkBucket": "bulk",
    "KmsKeys": f"arn:aws:kms:{REGION}:123456789012:key/1",
}


def resource_of(service, action, request):
    """What a request is about, as AWS names it in policies."""
    if action == "ListQueues":
        return "*"
    own = f"arn:aws:{service}:{REGION}:123456789012:"
    if service == "sqs":
        return own + (request.get("QueueName") or request["QueueUrl"].rsplit("/", 1)[1])
    table = request.get("TableName") or next(iter(request["RequestItems"]))
    return f"{own}table/{table}" + (f"/index/{request['IndexName']}" if "IndexName" in request else "")


def statements_of(policy):
    document = policy if isinstance(policy, dict) else json.loads(policy.versions[0].document)
    return document["Statement"]


def matches(patterns, name):
    return any(fnmatchcase(name, pattern) for pattern in ([patterns] if isinstance(patterns, str) else patterns))


def note_refusal(line):
    with open(sys.argv[2], "a", encoding="utf-8") as refused:
        refused.write(f"{line}\n")


class Request(access_control.IAMRequest):
    """moto's own check ignores resources, and knows neither batches nor the inline policies of a stack."""

    def check_action_permitted(self, resource):
        service, action = self._action.split(":")
        if "/owner/" in self._access_key.arn:
            return
        if service != "s3":
            resource = resource_of(service, action, json.loads(self._body))
        if action == "HeadBucket":  # https://docs.aws.amazon.com/AmazonS3/latest/API/API_HeadBucket.html
            action = "ListBucket"
        if service == "sqs":
            action = action.removesuffix("Batch")
        # The only other effect is to deny requests without TLS, which moto does not have.
        allowed = any(
            statement["Effect"] == "Allow"
            and matches(statement["Action"], f"{service}:{action}")
            and matches(statement["Resource"], resource)
            for policy in self._access_key.collect_policies()
            for statement in statements_of(policy)
        )
        if not allowed:
            note_refusal(f"{self._access_key.arn.split('/')[1]}: {service}:{action} on {resource}")
            self._raise_access_denied()


class S3Request(access_control.S3IAMRequest):
    check_action_permitted = Request.check_action_permitted

    def check_signature(self):
        """moto decodes the query and the chunks of a body before it signs them, and so refuses correct requests."""


def check_web_identity(request, resource=None):
    """Compares the token of a service account with a role's trust policy. Its signature is not checked."""
    form = request.querystring
    role = iam_backends["123456789012"]["aws"].get_role_by_arn(form["RoleArn"][0])
    claims = json.loads(base64.urlsafe_b64decode(form["WebIdentityToken"][0].split(".")[1] + "=="))
    (trust,) = json.loads(role.assume_role_policy_document)["Statement"]
    wanted = {key.rsplit(":", 1)[1]: value for key, value in trust["Condition"]["StringEquals"].items()}
    if wanted["sub"] != claims["sub"] or wanted["aud"] not in claims["aud"]:
        note_refusal(f"{claims['sub']}: sts:AssumeRoleWithWebIdentity on {role.name}")
        raise PermissionError(role.name)


server = ThreadedMotoServer(ip_address="127.0.0.1", port=0)
server.start()
host, port = server.get_host_and_port()
endpoint = f"http://{host}:{port}"
account = {"region_name": REGION, "aws_access_key_id": "owner", "aws_secret_access_key": "owner"}
services = ("cloudformation", "dynamodb", "iam", "sts")
stacks, tables, roles, tokens = (boto3.client(service, endpoint_url=endpoint, **account) for service in services)
stacks.create_stack(
    StackName="quorate",
    TemplateBody=TEMPLATE.read_text(encoding="utf-8"),
    Capabilities=["CAPABILITY_NAMED_IAM"],
    Parameters=[{"ParameterKey": key, "ParameterValue": value} for key, value in PARAMETERS.items()],
)
(stack,) = stacks.describe_stacks(StackName="quorate")["Stacks"]
# moto ignores some properties of a stack: the table's time to live, and the managed policy of a role, which
# `tests/parts/manifests/run` checks.
tables.update_time_to_live(
    TableName="quorate-records", TimeToLiveSpecification={"AttributeName": "ttl", "Enabled": True}
)
(common,) = roles.list_policies(Scope="Local")["Policies"]
owner = roles.create_role(RoleName="owner", AssumeRolePolicyDocument="{}")["Role"]["Arn"]
with open(sys.argv[1], "w", encoding="utf-8") as credentials:
    for output in [*stack["Outputs"], {"OutputKey": "OwnerRoleArn", "OutputValue": owner}]:
        if output["OutputKey"].endswith("RoleArn"):
            daemon = output["OutputKey"].removesuffix("RoleArn").lower()
            roles.attach_role_policy(RoleName=output["OutputValue"].rsplit("/", 1)[1], PolicyArn=common["Arn"])
            key = tokens.assume_role(RoleArn=output["OutputValue"], RoleSessionName=daemon)["Credentials"]
            credentials.write(f"[{daemon}]\naws_access_key_id = {key['AccessKeyId']}\n")
            credentials.write(f"aws_secret_access_key = {key['SecretAccessKey']}\n")
            credentials.write(f"aws_session_token = {key['SessionToken']}\n")
access_control.IAMRequest, access_control.S3IAMRequest = Request, S3Request
TokenResponse._authenticate_and_authorize_normal_action = check_web_identity
settings.INITIAL_NO_AUTH_ACTION_COUNT = 0
print(f"listens at {endpoint}", file=sys.stderr, flush=True)
signal.pause()
