"""States as a company has them: modules, dependencies, secrets, weeks of changes, drift, locks.

For the tests of the page, and for its pictures. SECRETS are in the states and must never be shown.
"""

import random
import uuid
from collections.abc import Sequence
from typing import Any, Final

from tests.support.servers.service import Server
from tests.support.states.documents import ENCRYPTED, Json, instance, lock_info, resource, state

AWS: Final = 'provider["registry.terraform.io/hashicorp/aws"]'
PASSWORD: Final = "correct-horse-battery-staple"
SECRETS: Final = (PASSWORD, "rotated-by-hand", "key-of-the-payment-service")
HOSTILE: Final = '<img src=x onerror="hacked=1"><b data-evil>'

SERVICES: Final = (
    *("ledger", "checkout", "cards", "disputes", "fraud", "invoices", "kyc", "limits", "payouts"),
    *("refunds", "reports", "settlements", "tax", "tokens", "webhooks"),
)
RECORDS: Final = 130
_ALARMS: Final = ("cpu", "memory", "errors", "latency", "restarts")
_CHECK: Final = {"object_kind": "check", "config_addr": "check.certificate", "status": "fail"}
_PEOPLE: Final = ("ci@deploy", "ci@deploy", "mira@thinkpad", "ci@deploy", "jonas@ws-17")
_DAYS: Final = (44, 41, 37, 34, 30, 28, 25, 21, 19, 16, 13, 9, 8, 6, 5, 2, 1.3, 0.6, 0.1)


def _aws(address: str, attributes: Json, *needs: str, **members: Any) -> Json:  # noqa: ANN401
    """Return a resource with one instance."""
    *module, kind, name = address.split(".")
    secret = members.pop("secret", None)
    marks = [[{"type": "get_attr", "value": secret}]] if secret else []
    made = instance(attributes, dependencies=sorted(needs), sensitive_attributes=marks)
    place = {"module": ".".join(module)} if module else {}
    return resource(name, made, type=f"aws_{kind}", provider=AWS, **place)


def _service(name: str, release: int) -> list[Json]:
    """Return a service with its task, its alarms, and a secret parameter."""
    m = f"module.{name}"
    task, service = f"{m}.aws_ecs_task_definition.this", f"{m}.aws_ecs_service.this"
    base = ["aws_kms_key.payments", "module.ledger_db.aws_rds_cluster.this"]
    tags = {"release": f"r{release}", "team": "payments"}
    arn = f"arn:aws:ecs:eu-central-1:123456789012:task/{name}:{release}"
    revision = {"revision": release, "arn": arn}
    return [
        _aws(f"{m}.ecs_task_definition.this", {"cpu": "1024", "tags": tags} | revision, *base),
        _aws(f"{m}.ecs_service.this", {"desired_count": 3, "tags": tags}, task, *base),
        _aws(f"{m}.iam_role.task", {"id": f"prod-{name}-task", "path": "/service/"}),
        _aws(f"{m}.cloudwatch_log_group.this", {"retention_in_days": 30}, base[0]),
        _aws(f"{m}.ssm_parameter.key", {"value": SECRETS[2]}, base[0], secret="value"),
        *(
            _aws(f"{m}.cloudwatch_metric_alarm.{alarm}", {"threshold": 80}, service, task, *base)
            for alarm in _ALARMS
        ),
    ]


def payments(
    releases: dict[str, int], serial: int, password: str = PASSWORD, engine: str = "16.4"
) -> Json:
    """Return the state of a payment platform."""
    network = "http://h/v1/states/network/prod"
    config = {"value": {"address": network}, "type": "dynamic"}
    cluster = {"id": "prod-ledger", "engine_version": engine, "master_password": password}
    return state(
        serial,
        resource(
            "network",
            instance({"backend": "http", "config": config}),
            mode="data",
            type="terraform_remote_state",
        ),
        _aws("kms_key.payments", {"id": "5b8e2a1c", "enable_key_rotation": True}),
        _aws("s3_bucket.evidence", {"id": "acme-evidence", "tags": {"team": "payments"}}),
        _aws(
            "module.ledger_db.rds_cluster.this",
            cluster,
            "aws_kms_key.payments",
            secret="master_password",
        ),
        *(part for name, release in releases.items() for part in _service(name, release)),
        outputs={
            "public_url": {"value": "https://pay.acme.example", "type": "string"},
            "ledger_dsn": {"value": password, "type": "string", "sensitive": True},
        },
    )


def fill(server: Server, services: Sequence[str] = SERVICES) -> None:
    """Write the states, give their versions an age, and lock some parts."""
    dice = random.Random(20)
    releases = dict.fromkeys(services, 210)
    for number, days in enumerate(_DAYS, start=1):
        _apply(server, "payments/prod", payments(releases, number), dice.choice(_PEOPLE), days)
        for name in dice.sample(services, dice.choice((1, 2, 3))):
            releases[name] = 210 + number
    releases |= dict.fromkeys(services[:5], 260)
    document = payments(releases, 30, SECRETS[2], "16.6")
    _apply(server, "payments/prod", document, "mira@thinkpad", 0.08)
    # Somebody rotates the password and changes a tag by hand.
    document = payments(releases, 31, SECRETS[1], "16.6")
    document["resources"][2]["instances"][0]["attributes"]["tags"] = {"team": "legal"}
    _refresh(server, "payments/prod", document, 0.03)
    subnets = [_aws(f"module.vpc.subnet.{zone}", {"id": zone}) for zone in "abcdefgh"]
    for number, days in enumerate((40, 23, 12, 3), start=1):
        document = state(number, *subnets[: 2 * number], outputs=_output("vpc_id", "vpc-0c1f5e2a"))
        _apply(server, "network/prod", document, "jonas@ws-17", days)
    records = [instance({"id": str(key)}, index_key=key) for key in range(RECORDS)]
    zone = resource("this", *records, type="aws_route53_record", provider=AWS)
    _apply(server, "edge/dns", state(1, zone, check_results=[_CHECK]), "jonas@ws-17", 31)
    run = {"state": "edge/dns", "apply_id": str(uuid.uuid4())}
    server.call("begin_scoped_apply", lane="native-slice", slice="run", actor="jonas@ws-17", **run)
    server.call("finish_scoped_apply", status="failed", error="the plan failed", **run)
    _apply(server, "sandbox/empty", state(1), "mira@thinkpad", 12)
    server.backend("vendor/card-vault").post(ENCRYPTED)
    server.backend("sandbox/empty").lock(lock_info("forgotten", Who="jonas@ws-17"))
    _reserve(server, "ines@macbook", "module.ledger_db", "module.ledger")


def add_hostile_names(server: Server) -> None:
    """Write a state whose names, keys and values are HTML."""
    bucket = _aws("s3_bucket.x", {"id": HOSTILE, "tags": {HOSTILE: HOSTILE}})
    bucket["instances"][0]["index_key"] = HOSTILE
    _apply(server, f"sandbox/{HOSTILE}", state(1, bucket), HOSTILE, 5)
    bucket["instances"][0]["attributes"]["tags"] = {HOSTILE: f"{HOSTILE}2"}
    _apply(server, f"sandbox/{HOSTILE}", state(2, bucket), HOSTILE, 4)


def _output(name: str, value: str) -> Json:
    return {name: {"value": value, "type": "string"}}


def _apply(server: Server, name: str, document: Json, who: str, days: float) -> None:
    """Write a version as Terraform does it."""
    backend = server.backend(name)
    lock = lock_info(str(uuid.uuid4()), Who=who)
    assert backend.lock(lock).status_code == 200
    answer = backend.post(document, lock["ID"])
    assert answer.status_code == 200, answer.text
    assert backend.unlock(lock).status_code == 200
    _age(server, name, days)


def _refresh(server: Server, name: str, document: Json, days: float) -> None:
    answer = server.backend(name).post(document, source="refresh")
    assert answer.status_code == 200, answer.text
    _age(server, name, days)


def _age(server: Server, name: str, days: float) -> None:
    """Make the current version of a state older."""
    server.superuser.execute(
        """
        update kl_internal.state_versions as v
        set created_at = now() - %s * interval '1 day'
        from kl_internal.states as s
        where s.name = %s and v.state_id = s.id and v.version_no = s.version_no
        -- The index of changes has a copy of the date.
        returning kl_internal.invalidate_versions(
            s.id, int8multirange(int8range(v.version_no, null))
        )
        """,
        (days, name),
    )


def _reserve(server: Server, who: str, *addresses: str) -> None:
    """Reserve parts of payments/prod as a client of the protocol does it."""
    begun = server.client.post(
        "/v1/state-engine/apply-runs/begin", json={"state": "payments/prod", "actor": who}
    )
    want = [{"address_glob": address, "mode": "write"} for address in addresses]
    body = {"state": "payments/prod", "apply_id": begun.json()["id"], "want": want, "holder": who}
    answer = server.client.post("/v1/state-engine/reservations/acquire", json=body)
    assert answer.status_code == 200, answer.text
