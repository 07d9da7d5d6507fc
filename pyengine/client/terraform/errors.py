"""Parse the errors in the output of Terraform and OpenTofu.

An error has one of three forms: with colors and a frame, as plain text after -no-color, or as a
line of JSON after -json. The plain form is:

    Error: SUMMARY

      with aws_vpc.main,
      on main.tf line 1, in resource "aws_vpc" "main":
       1: resource "aws_vpc" "main" {

    DETAIL

Any part can quote a secret, so a caller must check what it stores or posts.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

import msgspec

_STALE: Final = ("Saved plan is stale", "Saved plan does not match the given state")
# The first fields of that error with -json.
STALE_PLAN_EVENT: Final = b'"@level":"error","@message":"Error: Saved plan is stale"'
_LOCKED: Final = "Error acquiring the state lock"

_COLOR: Final = re.compile(r"\x1b\[[0-9;]*m")
_FRAME: Final = re.compile(r"(?m)^│ ?")
STRING_KEY: Final = r'\["(?:[^"\\\n]|\\.)*"\]'
_STEP: Final = rf"[\w-]+(?:\[\d+\]|{STRING_KEY})?"
ADDRESS: Final = rf"{_STEP}(?:\.{_STEP})+"
_HEADING: Final = re.compile(r"(?m)^(Error|Warning): ")
# The subject of an error is in a line such as "  with aws_vpc.main,".
_SUBJECT: Final = re.compile(rf"(?m)^  with ({ADDRESS}),$")
# A failed condition or expression has no subject, but its source has the header of its block.
_ROOT_BLOCK: Final = re.compile(
    r'(?m)^  on [^/\n]+ line \d+, in (resource|data) "([\w-]+)" "([\w-]+)":$'
)
# The error of `prevent_destroy` has the address only in its message.
_PROTECTED: Final = re.compile(
    rf"(?m)^Resource\s+(?:instance\s+)?({ADDRESS})\s+has\s+(?:lifecycle\.)?prevent_destroy"
)
# Source lines in an error. A file that kl generates has a block on one line, secrets included.
_EXCERPT: Final = re.compile(r"(?m)^ *(?:\d+: .*|on \S*zz_kl_.*|├─+)$")

_ERROR: Final = re.compile('(?m)^(?:╷\n│ )?Error: |^{"@level":"error".*"type":"diagnostic"')
# Terraform applies despite errors in its CLI configuration. A warning that follows the plan may
# have a provider's or a user's text, which without colors can look like an error.
_HARMLESS: Final = re.compile(
    r"(?ms)^There are some problems with the CLI configuration:.*?may not behave as intended"
    r"|^(?:Plan: |No changes\. |Changes to Outputs:).*?^Warning: .*"
)

_TERRAFORM_SIGNALLED: Final = re.compile(r"(?m)^Interrupt received\.")
# Terraform's errors, as one line, after a provider, a provisioner or a program was terminated.
_CHILD_SIGNALLED: Final = re.compile(
    r"Error: (?:Plugin did not respond|Request cancelled)|rpc error: code = Unavailable desc ="
    r" (?:error reading from server|connection error: .{0,60}dial unix)"
    r"|signal: (?:terminated|interrupt)|exit status 143"
)
# A provider that has crashed does not respond either.
_CRASH: Final = "Stack trace from the"


@dataclass(frozen=True)
class ReportedError:
    """An error that Terraform has printed."""

    summary: str
    # The object or block that has failed, or "".
    address: str
    # The summary and all that follows it, as one line. With -json, only the summary.
    text: str = field(repr=False)

    @property
    def is_stale_plan(self) -> bool:
        """Return whether Terraform has refused a saved plan, because the state has changed."""
        return self.summary in _STALE

    @property
    def is_lock_failure(self) -> bool:
        """Return whether Terraform could not acquire the state lock."""
        return self.summary == _LOCKED


def read_errors(output: bytes) -> list[ReportedError]:
    """Return the errors in the output of a failed command, in order."""
    text = plain_text(output)
    return list(_text_errors(text)) or list(_json_errors(text))


def reports_error(output: bytes) -> bool:
    """Return whether `plan` has printed an error, whatever its exit code.

    Early releases of Terraform 1.15 report an unreadable variable file, and then plan without it.
    """
    plain = _without_colors(output).replace("\r", "")
    return _ERROR.search(_HARMLESS.sub("", plain)) is not None


def reports_interrupt(output: bytes) -> bool:
    """Return whether Terraform itself has had a signal."""
    return _TERRAFORM_SIGNALLED.search(_without_colors(output)) is not None


def reports_terminated_child(output: bytes) -> bool:
    """Return whether a command failed because a signal ended a process that it had started."""
    text = _without_colors(output)
    after_plan = text[max(0, text.find("Error: ")) :]  # a plan may show any text as a value
    errors = _as_one_line(after_plan)
    return _CRASH not in errors and _CHILD_SIGNALLED.search(errors) is not None


def quote_errors(text: str) -> str:
    """Return the errors of a command with -no-color as one line, without their source lines."""
    errors = _EXCERPT.sub("", text).split("Error: ", 1)[-1]
    return " ".join(errors.split()).rstrip(".")


def plain_text(output: bytes) -> str:
    """Decode Terraform's output, without colors and the frames around errors."""
    return _FRAME.sub("", _without_colors(output))


def _without_colors(output: bytes) -> str:
    return _COLOR.sub("", output.decode(errors="replace"))


def _as_one_line(text: str) -> str:
    return " ".join(text.replace("│", "").split())


def _text_errors(text: str) -> Iterator[ReportedError]:
    parts = _HEADING.split(text)[1:]
    for severity, body in zip(parts[::2], parts[1::2], strict=True):
        if severity != "Error":
            continue
        address = ""
        if subject := _SUBJECT.search(body) or _PROTECTED.search(body):
            address = subject[1]
        elif block := _ROOT_BLOCK.search(body):
            address = ".".join(block.groups()).removeprefix("resource.")
        yield ReportedError(body.partition("\n")[0].strip(), address, _as_one_line(body))


def _json_errors(text: str) -> Iterator[ReportedError]:
    for line in text.split("\n"):
        with suppress(msgspec.DecodeError, LookupError, TypeError):
            event = msgspec.json.decode(line)
            if event["type"] == "apply_errored":
                yield ReportedError("", event["hook"]["resource"]["addr"], "")
            elif event["diagnostic"]["severity"] == "error":
                summary = event["diagnostic"]["summary"]
                yield ReportedError(summary, event["diagnostic"].get("address", ""), summary)
