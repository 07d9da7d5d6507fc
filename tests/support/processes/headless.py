"""Run a workflow in the current directory, with a reporter of its own.

The arguments are the workflow, the user's answer to a request for approval, and a file. That file
gets JSON, with the exit status and with what the reporter has received.
"""

import json
import sys
from pathlib import Path

from pyengine.client.applying.from_request import plan_and_apply
from pyengine.client.applying.plan_and_save import plan_and_save
from pyengine.client.invocation import Invocation
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.reporter import Reporter
from pyengine.client.roots.run import run_repository
from pyengine.client.roots.running.opening import open_repository
from pyengine.client.roots.running.work import RunOptions


class Recorder(Reporter):
    def __init__(self, approves):
        self.approves = approves
        self.received = {"notices": [], "output": "", "questions": [], "roots": []}

    def notice(self, message):
        self.received["notices"].append(message)

    def output(self, text):
        self.received["output"] += text.decode()

    def roots_ended(self, table):
        self.received["roots"] = table.rows

    def approve(self, *, destroys_all):
        self.received["questions"].append("destroy" if destroys_all else "apply")
        return self.approves

    def ask_variable(self, name, description, *, is_secret):
        self.received["questions"].append([name, description, is_secret])
        return "answered"


def run(invocation, workflow):
    here, flags = Path.cwd(), ["-no-color"]
    if workflow == "apply-recursive":
        flags.append("-var=word=given")
        options = RunOptions(
            verify=False,
            review=None,
            out=None,
            plan_json=None,
            summary=None,
            most_jobs=1,
            fail_fast=False,
        )
        with open_repository(invocation, here, {}, flags) as repository:
            return run_repository(repository, Request("apply", flags), options, " ".join)
    root = RootModule.open(invocation, here, here)
    request = Request(workflow, flags, files=["main.tf"])
    return plan_and_save(root, request) if workflow == "plan" else plan_and_apply(root, request)


if __name__ == "__main__":
    reporter = Recorder(approves=sys.argv[2] == "yes")
    with Invocation(reporter) as opened:
        status = run(opened, sys.argv[1])
    Path(sys.argv[3]).write_text(json.dumps({"status": status, **reporter.received}))
