"""`kl recover`: save what a broken apply could not save, and release its locks."""

import shlex

import msgspec

from cli import client
from cli.applying import apply_run
from cli.applying.withheld_outputs import WithheldOutputs
from cli.http_client import open_http
from cli.output import count, kl_command
from cli.planning.hints import print_notice
from cli.planning.project import Project
from cli.planning.runs import ERRORED, unfinished_runs
from pyengine.errors import KilolockError


def recover(project: Project) -> None:
    """Finish the runs of this directory that no process works on any more."""
    project.lock_directory()
    errored = project.binary.directory / ERRORED
    unfinished = unfinished_runs(project.binary.data)
    # The ID of each apply, with its outcome if kl lived to see it.
    outcomes = dict(
        run.apply_id.read_text("ascii").partition(" ")[::2]
        for run in unfinished
        # It is empty if kl was killed while creating it, before Terraform started.
        if run.apply_id.exists() and run.apply_id.stat().st_size
    )
    if errored.exists():
        _save(project, errored.read_bytes(), set(outcomes))
        errored.unlink()
        print_notice("saved what Terraform could not save")
    elif not unfinished:
        print_notice("nothing to recover")
    for apply_id, status in outcomes.items():
        error = None if status == "committed" else "the apply was cut off; ended by kl recover"
        apply_run.finish(project, apply_id, status or "failed", error)
    for run in unfinished:
        if not project.has_slice_token:  # such a token has no native lane
            _report_outputs(project, run.name)
        project.end_run(run)
    if unfinished:
        print_notice(f"ended {count(len(unfinished), 'unfinished run')}")


def _save(project: Project, document: bytes, apply_ids: set[str]) -> None:
    """Write a document that Terraform could not save, with the lock that it may still have."""
    try:
        lineage = msgspec.json.decode(document)["lineage"]
    except (msgspec.DecodeError, LookupError, TypeError):
        raise KilolockError("invalid_request", f"{ERRORED} is not a state") from None
    status = project.status()
    for lock in status.get("locks", ()):
        # The fallback lane holds the directory's ordinary lock.
        if lock["apply_id"] in apply_ids and (lock["slice"] or "") == project.slice_name:
            _write(project, document, project.slice_name, lock["lock_id"])
            return
    found = [made for made in project.call("list_slices") if made["lineage"] == lineage]
    if not found or found[0]["permanent"]:
        push = kl_command("state", "push", ERRORED)
        raise KilolockError(
            "invalid_request",
            f"{ERRORED} is of the whole state; run: {push}; then delete it"
            if found or (status.get("current_version") or {}).get("lineage") == lineage
            else f"{ERRORED} belongs to another state than {project.state}, or was saved already",
        )
    if found[0]["outdated"]:
        path = shlex.quote(f"-state={project.binary.directory / ERRORED}")
        raise KilolockError(
            "state_serial_conflict",
            f"another run has changed this scope since your apply lost its lock, so {ERRORED} was"
            f" not saved; to see what it has, run: {project.binary.name} state list {path};"
            " import what the state lacks, and delete the file",
        )
    _write(project, document, found[0]["slice"], next(iter(found[0]["lock_ids"]), ""))
    _report_outputs(project, found[0]["slice"])
    project.delete_slice(found[0]["slice"])


def _report_outputs(project: Project, slice_name: str) -> None:
    outputs = WithheldOutputs(project)
    outputs.read(slice_name)
    outputs.report()


def _write(project: Project, document: bytes, slice_name: str, lock_id: str) -> None:
    async def work() -> None:
        async with open_http(project.settings) as server:
            await server.write_state(project.state, document, {"slice": slice_name, "ID": lock_id})

    client.run(work)
