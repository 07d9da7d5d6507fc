"""The counts of `kl mirror`, by the number of states in the bucket."""

import pytest

from tests.bench.results import CLOUD_REQUESTS, CONSTANT
from tests.support.clouds.buckets import aws_variables
from tests.support.clouds.static_bucket import static_bucket
from tests.support.estates.measuring import settle
from tests.support.modules.terraform import Terraform
from tests.support.processes.costs import cost
from tests.support.processes.forking import KL
from tests.support.states.documents import encoded, resource, state

pytestmark = pytest.mark.bench


def test_mirror(meter, results, tmp_path):
    """In an old bucket, each state has the versions of three years of daily lock files."""
    history = [encoded(state(serial, resource(f"r{serial}"))) for serial in (1, 2)]

    def mirror(operation, size, past_locks=0):
        """Return the peak memory of kl."""
        objects = {f"{number}.tfstate": history for number in range(size)}
        with static_bucket(objects, past_locks) as (endpoint, requests):
            variables = aws_variables(endpoint) | {"KL_STATE_URL": meter.server.url}
            kl = Terraform(tmp_path, (KL,), variables)
            with meter.counting(operation, size):
                used = cost(kl, "mirror", f"s3://bucket{size}", f"-prefix=bucket{size}")
        results.add(f"{operation}, in S3", CLOUD_REQUESTS, size, len(requests))
        return used.memory

    for size in (5, 50):
        mirror("first run", size)
        settle(meter.server.superuser)
        new = mirror("no change", size)
        old = mirror("no change in an old bucket", size, past_locks=3 * 365)
        results.limit(f"memory for {size} states, old / new bucket", old / new, CONSTANT)
