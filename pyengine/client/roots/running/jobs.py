"""Run each root module in a process of its own, and keep its output together.

A process has its own directory, environment and signal handlers, as `kl plan` has. It writes to a
file, so that Terraform continues if `kl` is killed. The oldest job's output is streamed.

Each process is a fork of the main process, which therefore never uses the network itself.
connections/delegate.py says why.

A cancellation may reach `kl` last: GitLab signals the newest process first, and waits for each.
The providers and provisioners then die while `kl` has no signal yet. A root that started now would
be killed with the container, before it has saved. So a signal for any process of a job counts as a
cancellation, too. It is not forwarded, because a second signal stops Terraform without saving.
"""

import gc
import os
import signal
import tempfile
import traceback
from collections.abc import Callable, Container, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from multiprocessing.connection import Connection, Pipe, wait
from typing import IO, Final, NoReturn

from pyengine.client.connections.opening import TerminatedError
from pyengine.client.invocation import Invocation
from pyengine.client.notices import NEXT_COMMAND, as_log_line, as_warning, is_warning
from pyengine.client.reporter import Reporter
from pyengine.client.roots.outcome import RootOutcome, Status
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.terraform.errors import reports_interrupt, reports_terminated_child
from pyengine.client.terraform.signals import STOP_SIGNALS, Witness
from pyengine.client.text import escaped
from pyengine.errors import KilolockError
from pyengine.text.wording import describe_exhaustion, one_line

# Runs in the child process.
RootWork = Callable[[], RootOutcome]

INTERRUPTED: Final = "it was interrupted"

_TAIL_BYTES: Final = 1 << 16
_POLL_SECONDS: Final = 0.2
# Short, because a job could start an apply meanwhile. Each job waits longer for its Terraform.
_SAME_SIGNAL_SECONDS: Final = 0.05


@dataclass
class _Job:
    """A child process, as the main process sees it."""

    root: DiscoveredRoot
    pid: int
    # The child sends None to request approval, and gets a Boolean back. It sends its outcome last.
    pipe: Connection
    # The temporary file with the child's standard output and standard error.
    output: IO[bytes]
    unreported: bytes
    position: int = 0  # in `output`
    needs_approval: bool = False
    is_done: bool = False

    def read(self) -> None:
        """Add the new output to `unreported`, without moving the child's file offset."""
        if self.output.closed:
            return
        while text := os.pread(self.output.fileno(), 1 << 20, self.position):
            self.unreported += text
            self.position += len(text)

    def was_signalled(self, outcome: RootOutcome | None) -> bool:
        """Return whether a process of the job has had a signal. A running job has no `outcome`."""
        size = os.fstat(self.output.fileno()).st_size
        tail = os.pread(self.output.fileno(), _TAIL_BYTES, max(0, size - _TAIL_BYTES))
        if reports_interrupt(tail):
            return True
        if outcome is None or outcome.status is not Status.FAILED:
            return False
        if outcome.detail == INTERRUPTED:
            return True
        return reports_terminated_child(tail)


class Jobs:
    """The running processes. After a signal, `is_interrupted` is set and nothing is approved."""

    def __init__(self, invocation: Invocation, report_log: Callable[[bytes], None]) -> None:
        """`report_log` is the method of the reporter that gets the output of the jobs."""
        self._invocation, self._report_log = invocation, report_log
        self._jobs: list[_Job] = []  # until all of their output is reported
        self._is_prompting = False
        self.is_interrupted = False

    @property
    def running(self) -> list[DiscoveredRoot]:
        """Return the roots whose processes are running."""
        return [job.root for job in self._jobs if not job.is_done]

    @contextmanager
    def handling_signals(self) -> Iterator[None]:
        """Let the jobs stop cleanly: each SIGINT or SIGTERM reaches each of them once."""
        witness = Witness(_SAME_SIGNAL_SECONDS)

        def interrupt(number: int, _: object) -> None:
            self.is_interrupted = True
            if witness.must_forward():
                self._forward(number)
            if self._is_prompting:
                raise KeyboardInterrupt

        before = {number: signal.signal(number, interrupt) for number in STOP_SIGNALS}
        try:
            yield
        except TerminatedError:  # a call to the server has handled a SIGTERM itself
            interrupt(signal.SIGTERM, None)
            raise
        finally:
            if self._jobs:
                # The delegate has inherited the pipes, and would keep them open.
                self._invocation.connections.close()
            for job in self._jobs:  # only after an error in this process, such as a closed stdout
                job.pipe.close()
            for job in self._jobs:
                if not job.is_done:
                    os.waitpid(job.pid, 0)
            for number, handler in before.items():
                signal.signal(number, handler)
            witness.close()

    def start(self, root: DiscoveredRoot, title: str, work: RootWork) -> None:
        """Start a process for a root."""
        ours, theirs = Pipe()
        output = tempfile.TemporaryFile()  # noqa: SIM115 - closed when the job ends
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)  # until the child has its handlers
        if pid := os.fork():
            theirs.close()
            self._jobs.append(_Job(root, pid, ours, output, f"\n=== {escaped(title)}\n".encode()))
            if self.is_interrupted or signal.sigpending() & STOP_SIGNALS:  # the child missed it
                os.kill(pid, signal.SIGINT)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
            return

        # Only the child gets here.
        for pipe in (ours, *(job.pipe for job in self._jobs)):
            pipe.close()
        _serve(self._invocation, work, theirs, output)

    def wait(self) -> list[tuple[DiscoveredRoot, RootOutcome]]:
        """Report output and ask for approvals until a job has ended. Return the ended jobs."""
        ended: list[tuple[DiscoveredRoot, RootOutcome]] = []
        while not ended:
            active = [job for job in self._jobs if not job.is_done]
            ready = wait([job.pipe for job in active], _POLL_SECONDS)
            for job in active:
                if job.pipe not in ready:
                    continue
                if outcome := self._receive(job):
                    ended.append((job.root, outcome))
            self._report()

        for job in self._jobs:  # the caller is about to start further roots
            if not job.is_done:
                self._notice_signal(job, None)
        return ended

    def _receive(self, job: _Job) -> RootOutcome | None:
        """Read a job's message: its outcome if it has ended, or None if it needs approval."""
        outcome: RootOutcome | None
        try:
            outcome = job.pipe.recv()
        except (EOFError, OSError):
            outcome = RootOutcome(Status.FAILED, "its process was killed", may_have_changed=True)

        job.needs_approval = outcome is None
        if outcome is not None:
            os.waitpid(job.pid, 0)
            job.read()
            self._notice_signal(job, outcome)
            job.output.close()
            job.pipe.close()
            job.is_done = True
        return outcome

    def _notice_signal(self, job: _Job, outcome: RootOutcome | None) -> None:
        if not self.is_interrupted and job.was_signalled(outcome):
            self.is_interrupted = True
            self._invocation.reporter.notice(
                f"a process of {job.root.name} was stopped from outside, as in a cancelled CI job,"
                " so no further root module starts"
            )

    def _forward(self, number: int) -> None:
        for job in self._jobs:
            if not job.is_done:
                with suppress(ProcessLookupError):
                    os.kill(job.pid, number)

    def _report(self) -> None:
        """Report the jobs' output in starting order, up to the first job that is still running.

        Only that job can prompt, so a prompt always follows the plan that it is about.
        """
        while self._jobs:
            job = self._jobs[0]
            job.read()
            self._report_log(job.unreported)
            job.unreported = b""
            if job.needs_approval:
                job.needs_approval = False
                with suppress(OSError):
                    job.pipe.send(self._prompt())
            if not job.is_done:
                return
            self._jobs.pop(0)

    def _prompt(self) -> bool:
        try:
            self._is_prompting = True
            reporter = self._invocation.reporter
            return not self.is_interrupted and reporter.approve(destroys_all=False)
        except KeyboardInterrupt:
            return False
        finally:
            self._is_prompting = False


class _JobReporter(Reporter):
    """The reporter in a job's process, which leaves the real reporter to the main process.

    It writes into the job's file, so that kl's notices keep their places in Terraform's output.
    A warning is printed once: after the table of all roots, or before a prompt that needs it.
    """

    def __init__(self, pipe: Connection, output: IO[bytes]) -> None:
        self._pipe = pipe
        # A stream that can also read would move the file offset, which Terraform shares.
        self._output = os.fdopen(output.fileno(), "wb", closefd=False)
        self._held_warnings: list[str] = []
        self._logged_warnings: list[str] = []

    def notice(self, message: str) -> None:
        if is_warning(message) and not message.startswith(as_warning(NEXT_COMMAND)):
            self._held_warnings.append(message)
        else:
            self._log(message)

    def conclude(self, outcome: RootOutcome) -> None:
        """Log the warnings that the outcome lacks, and tell it which ones the log has."""
        self._log_held_warnings(except_for=outcome.warnings)
        outcome.logged_warnings = self._logged_warnings

    def _log_held_warnings(self, except_for: Container[str] = ()) -> None:
        for warning in dict.fromkeys(self._held_warnings):
            if warning not in except_for:
                self._log(warning)
        self._held_warnings.clear()

    def _log(self, message: str) -> None:
        if is_warning(message):
            self._logged_warnings.append(message)
        self.output(f"{as_log_line(message)}\n".encode())

    def output(self, text: bytes) -> None:
        self._output.write(text)
        self._output.flush()

    def error_output(self, text: bytes) -> None:
        self.output(text)

    def approve(self, *, destroys_all: bool) -> bool:  # noqa: ARG002 - it is only one of the roots
        self._log_held_warnings()
        self._pipe.send(None)
        return bool(self._pipe.recv())


def _serve(invocation: Invocation, work: RootWork, pipe: Connection, output: IO[bytes]) -> NoReturn:
    """Do the work in the child process, then exit."""
    try:
        gc.freeze()  # a collection would copy every page of the parent
        for number in STOP_SIGNALS:
            signal.signal(number, signal.default_int_handler)
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(output.fileno(), 1)
        os.dup2(output.fileno(), 2)
        reporter = _JobReporter(pipe, output)
        invocation.report_to(reporter)
        try:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
            outcome = work()
        except (KilolockError, OSError) as exc:
            reporter.notice(str(exc))
            outcome = RootOutcome(Status.FAILED, one_line(str(exc)))
        except (KeyboardInterrupt, EOFError, TerminatedError):
            outcome = RootOutcome(Status.FAILED, INTERRUPTED, may_have_changed=True)
        except (RecursionError, MemoryError) as exc:
            outcome = RootOutcome(Status.FAILED, describe_exhaustion(exc), may_have_changed=True)
        except Exception:  # noqa: BLE001 - the other roots continue
            reporter.error_output(traceback.format_exc().encode(errors="backslashreplace"))
            outcome = RootOutcome(
                Status.FAILED,
                "internal error in kl; see the traceback in the output",
                may_have_changed=True,
            )
        reporter.conclude(outcome)
        pipe.send(outcome)
    finally:
        os._exit(0)
