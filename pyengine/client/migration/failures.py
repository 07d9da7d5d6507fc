"""Tell a webhook that a mirror has begun to fail.

The message has no error, because one may quote a state or a credential. The server remembers the
announcement until a run succeeds. If it cannot, every failure is announced.
"""

from collections.abc import Sequence
from contextlib import suppress

from pyengine.client.connections import Call
from pyengine.client.connections.webhook import literal, post
from pyengine.client.migration.importing import Importer
from pyengine.client.migration.remarks import Topic
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.text.wording import listed


def announce_failure(
    reporter: Reporter,
    call: Call,
    webhook: str,
    importer: Importer | None,
    failed: Sequence[str] = (),
) -> None:
    """Post a failure unless it is known. `importer` is None if the source could not be opened."""
    if importer and _is_known(call, importer):
        return
    text = f"kl mirror of {literal(importer.source)} failed" if importer else "kl mirror failed"
    if failed:
        text += f" for {listed(list(map(literal, failed)), 5)}"
    try:
        post(webhook, f"{text}; the log of this job says why", "Nobody was told about this failure")
    except KilolockError as exc:  # the mirror's own error matters more
        reporter.notice(exc.message)
        return
    if importer and not importer.batch.dry_run:
        with suppress(KilolockError):
            call("mark_mirror_failure", mirror=importer.source, is_announced=True)


def _is_known(call: Call, importer: Importer) -> bool:
    """Return whether a failure was announced, and no further state has failed since."""
    if any(remark.cause == Topic.NOT_UPDATED for remark in importer.news):
        return False
    try:
        return bool(call("is_mirror_failure_announced", mirror=importer.source))
    except KilolockError:
        return False
