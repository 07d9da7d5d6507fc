"""Record what an empty plan records, without Terraform, for copies of one root module.

A real plan of each copy would take hours for 10,000 roots. Run this file in the environment of kl,
with the repository's directory and the names of the copies.
"""

import sys
import tempfile
from pathlib import Path

from cli.terminal import Terminal
from pyengine.client.configuration.syntax.addresses import show
from pyengine.client.invocation import Invocation
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.discovering.servers import Servers
from pyengine.client.roots.skipping.receipts import SkipRule, digests_of
from pyengine.client.roots.skipping.survey import ReceiptComparison


def record_empty_plans(repository, names):
    """Store the directory, reads and receipts of each named root, so that -changed skips it."""
    comparison = ReceiptComparison(repository, Order(repository), changed=True)
    for root in repository.roots:
        if root.name not in names:
            continue
        head = repository.heads[root]
        digests = digests_of(root, repository, comparison.inputs[root], head, comparison.upstream)
        receipts = [
            {"address": f"root::{number}", "digest": digest, "reads": []}
            for number, digest in enumerate([*digests.steps, digests.skips[SkipRule.EXACT]])
        ]
        reads = [
            {
                "block": show(read.node),
                "outputs": sorted(read.outputs),
                "instances": {show(read.node): read.address.state},
            }
            for read in root.reads
        ]

        calls = {
            "record_root": {"repository": repository.id, "directory": root.name},
            "record_state_reads": {"reads": reads, "complete": True},
            "record_receipts": {
                "version_no": head.version_no,
                "receipts": receipts,
                "refreshed": True,
            },
        }
        for function, arguments in calls.items():
            repository.servers.call(root, function, state=root.address.state, **arguments)


if __name__ == "__main__":
    top = Path(sys.argv[1])
    with Invocation(Terminal()) as invocation, tempfile.TemporaryDirectory() as scratch:
        servers = Servers(invocation, {}, runs_terraform=True)
        record_empty_plans(Repository(top, top, servers, [], Path(scratch)), set(sys.argv[2:]))
