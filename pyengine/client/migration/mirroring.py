"""One run of kl mirror: an import, and the work that keeps the mirror fit for queries."""

from pyengine.client.connections import ServerClient, decode
from pyengine.client.migration.importing import Importer
from pyengine.client.migration.transfer import TransferResult
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError


async def update_mirror(
    importer: Importer, client: ServerClient, *, has_server: bool
) -> list[TransferResult]:
    """Import what has changed. A run without a failure makes the next failure news again."""
    results = await importer.run(client)
    if not has_server and any(result.versions for result in results):
        await _fill_cache(importer.batch.reporter, client)
    has_failed = importer.errors or any(result.problems for result in results)
    if not has_failed and not importer.batch.dry_run:
        arguments = {"mirror": importer.source, "is_announced": False}
        await client.call("mark_mirror_failure", arguments)
    return results


async def _fill_cache(reporter: Reporter, client: ServerClient) -> None:
    """Do the background work of a server, without which queries are slow."""
    try:
        while decode(await client.call("fill_cache", {})):
            pass
    except KilolockError as exc:
        reporter.notice(f"queries may be slow until kld serve fills their cache: {exc.message}")
