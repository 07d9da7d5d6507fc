"""The counts of writing and reading one state, by its number of objects."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.bench.results import CONSTANT
from tests.support.estates import large, real_aws
from tests.support.estates.measuring import Writer, fill_cache, flush_statistics, settle
from tests.support.modules.scoped_plans import kl
from tests.support.servers.engine import ask, node
from tests.support.states.documents import (
    instance,
    lock_info,
    output,
    remote_state,
    resource,
    state,
)

pytestmark = pytest.mark.bench

_EDITS = {
    "one change": real_aws.change_one,
    "a provider's upgrade": real_aws.upgrade_provider,
    "a new default tag": real_aws.add_default_tag,
}


def test_uploads(meter):
    superuser = meter.server.superuser
    for size in (100, 1000):
        backend, document = meter.server.backend(), real_aws.document(size, f"real{size}")
        with meter.counting("first upload", size):
            backend.post(document).raise_for_status()
        with meter.counting("cache fill", size):
            fill_cache(superuser)
        settle(superuser)
        with meter.counting("read", size):
            backend.get().raise_for_status()
        with meter.counting("lock and unlock", size, sql_growth=CONSTANT):
            backend.lock(lock_info("bench")).raise_for_status()
            backend.unlock(lock_info("bench")).raise_for_status()
        for name, edit in _EDITS.items():
            edit(document)
            with meter.counting(f"upload with {name}", size):
                backend.post(document).raise_for_status()
            fill_cache(superuser)


def test_activity_with_a_large_change(meter):
    """The counts of a change read its objects. Its first addresses must not add to that."""
    for size in (300, 3000):
        backend = large_state(meter.server, size)
        with meter.counting("its row on the page", size, growth=CONSTANT):
            page = meter.server.client.get("/ui/activity", params={"prefix": backend.name})
        assert page.text.count('<td class="state">') == 1


def test_states_of_terraform_1_5(meter):
    for size in (100, 1000):
        document = real_aws.document(size, f"old{size}") | {"terraform_version": "1.5.7"}
        with meter.counting("first upload and cache fill", size):
            meter.server.backend().post(document).raise_for_status()
            fill_cache(meter.server.superuser)


def test_a_new_upstream_secret(meter):
    for size in (100, 1000):
        upstream, secret = meter.server.backend(), f"secret-of-{size}"
        blocks = [resource(f"r{no}", instance({"id": no, "user": secret})) for no in range(size)]
        reader = state(1, remote_state(upstream.name), *blocks)
        meter.server.backend().post(reader).raise_for_status()
        settle(meter.server.superuser)
        with meter.counting("masking every object of a reader", size):
            outputs = {"user": output(secret, sensitive=True)}
            upstream.post(state(1, outputs=outputs)).raise_for_status()
            fill_cache(meter.server.superuser)
        shown = "select from kl.resources where attributes ->> 'user' = %(secret)s"
        assert meter.server.rows(shown, secret=secret) == []


def test_changes_of_one_object(meter):
    terraform = meter.folder()
    terraform.write('{"size": 1}', "patch.json")
    for size in (300, 3000):
        backend = large_state(meter.server, size)
        flags = (f"-state-url={backend.address}", "-patch=patch.json")
        with meter.counting("kl state edit", size, growth=CONSTANT, sql_growth=CONSTANT):
            kl(terraform)("state", "edit", large.address(1, 0), *flags)
        writer = Writer(meter.server, backend.name)
        with meter.counting("reserve and commit", size, sql_growth=CONSTANT):
            writer.claim()
            writer.commit(1)


def test_scopes(meter):
    one_key = {"kind": "resource_address", "value": large.address(0, 0)}
    all_modules = {"kind": "module_prefix", "value": "module.app"}
    for size in (300, 3000):
        backend = large_state(meter.server, size)
        blocks = large.document(size)["resources"][large.FIRST_BLOCK :]
        context = {"config_nodes": [node_of(block) for block in blocks]}
        with meter.counting("one key", size, sql_growth=CONSTANT):
            ask(backend, "scope/expand", selectors=[one_key])
        with meter.counting("one key, with all blocks", size):
            ask(backend, "scope/expand", selectors=[one_key], client_context=context)
        with meter.counting("all modules", size):
            ask(backend, "scope/expand", selectors=[all_modules], client_context=context)


def test_writers_of_one_state(server, results):
    """They queue, instead of repeating their transactions."""
    backend, commits_each = large_state(server, 300), 5
    writers = [Writer(server, backend.name, number) for number in range(24)]
    for writer in writers:
        writer.claim()

    def write(writer):
        for number in range(commits_each):
            writer.commit(number)

    before = rollbacks(server)
    with ThreadPoolExecutor(len(writers)) as threads:
        list(threads.map(write, writers))
    share = (rollbacks(server) - before) / (len(writers) * commits_each)
    # The count is of the whole database, where a busy machine causes a stray rollback.
    results.limit(f"rollbacks for each commit of {len(writers)} writers", share, 0.1)


def large_state(server, size):
    backend = server.backend()
    backend.post(large.document(size)).raise_for_status()
    settle(server.superuser)
    return backend


def node_of(block):
    address = f"module.app.{block['type']}.{block['name']}"
    return node(address, *block["instances"][0]["dependencies"])


def rollbacks(server):
    flush_statistics(server)
    query = "select xact_rollback from pg_stat_database where datname = current_database()"
    return server.rows(query)[0][0]
