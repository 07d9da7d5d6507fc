"""Listings of AWS without a provider: a test says what the cloud has."""

from uuid import uuid4

from tests.support.states.findings import AWS, aws

ACCOUNT, OTHER_ACCOUNT = "111122223333", "444455556666"
REGION = "eu-west-1"
LOGS = "aws_cloudwatch_log_group"


def log_group(name, *, account=ACCOUNT, region=REGION, marks=(), label=None):
    """Return a managed log group."""
    arn = f"arn:aws:logs:{region}:{account}:log-group:{name}"
    return aws(f"{LOGS}.{label or name}", marks, id=name, name=name, arn=arn)


def found(type_, *ids, region=REGION):
    """Return what one list has. An ID can be a tuple with a name, and then with tags."""
    given = [each if isinstance(each, tuple) else (each, each) for each in ids]
    objects = [dict(zip(("id", "name", "tags"), each, strict=False)) for each in given]
    return {"region": region, "type": type_, "objects": objects}


def tagged(name, tags):
    """Return an object for `found`."""
    return name, name, tags


class Listing:
    """One provider's part in a run of `kl refresh -unmanaged`."""

    def __init__(self, backend, account=ACCOUNT, run_id=None):
        self._server = backend.server
        self.run_id = run_id or str(uuid4())
        self._arguments = {"state": backend.name, "run_id": self.run_id}
        self._account = account
        self.claims = []

    def is_needed(self):
        return self._server.call("needs_listing", **self._arguments, provider=AWS)

    def fail(self):
        self._server.call("record_failed_listing", **self._arguments, provider=AWS)

    def begin(self, types=None, regions=(), *, is_confirmed=True):
        """Claim lists, by default of every type."""
        every = [name for (name,) in self._server.rows("select type from kl_internal.listed_types")]
        self.claims = self._server.call(
            "begin_listing",
            **self._arguments,
            provider=AWS,
            account=self._account,
            region=REGION,
            types=every if types is None else types,
            regions=regions,
            is_confirmed=is_confirmed,
        )
        return self

    def record(self, *lists):
        """Store some lists. The other claimed ones are empty."""
        given = {(each["region"], each["type"]): each for each in lists}
        empty = {
            (claim["region"], claim["type"]): found(claim["type"], region=claim["region"])
            for claim in self.claims
        }
        self._server.call(
            "record_listing",
            **self._arguments,
            account=self._account,
            lists=list((empty | given).values()),
        )


def run_listing(backend, *lists, account=ACCOUNT, regions=()):
    """List once."""
    Listing(backend, account).begin(regions=regions).record(*lists)


def let_time_pass(server, interval):
    """Move all earlier listings into the past."""
    server.superuser.execute(
        "update kl_internal.unmatched_objects set first_seen_at = first_seen_at - %(by)s::interval,"
        " last_seen_at = last_seen_at - %(by)s::interval",
        {"by": interval},
    )
    server.superuser.execute(
        "update kl_internal.listings set attempted_at = attempted_at - %(by)s::interval,"
        " listed_at = listed_at - %(by)s::interval",
        {"by": interval},
    )


def remove_everything(server):
    """Remove all states and listings, since a listing is about every state of its environment."""
    server.superuser.execute(
        "select pg_advisory_xact_lock(kl_internal.filler_key(id)) from kl_internal.states;"
        " select kl_internal.delete_states(id) from kl_internal.environments"
    )


def list_logs(team, *names, **options):
    """List the managed log group app, and some others."""
    run_listing(team.backend, found(LOGS, "app", *names), **options)


def names(service, **options):
    """Return the names of the unmanaged objects."""
    return sorted(row["name"] for row in service.call("list_unmanaged", **options))
