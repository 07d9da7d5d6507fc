"""A team merges 30 pull requests, and nothing is applied that no comment has shown.

Up to four pull requests are open, and none is updated before its merge. Some runs start only after
the next merge. There are also a revert, a failed apply and drift. Run with -s to see how many
merges needed a second look.
"""

import os
from itertools import count
from random import Random

import pytest

from tests.support.teams.guides import resource, stored_inputs

pytestmark = pytest.mark.costly

SEED = int(os.environ.get("KL_TEST_SEED", "1000"))
MERGES, MAX_OPEN = 30, 4
# The merges before which something special happens.
REVERT, FAILURE, DRIFT = 8, 15, 22
ROOTS = ("network", "app", "dns", "files")
RELEASE = "network/release.tf"

READER = """
data "terraform_remote_state" "network" {
  backend = "http"
  config  = { address = "%s" }
}
""" + resource("reader", "${data.terraform_remote_state.network.outputs.release}")
NOTES = """
resource "local_file" "note" {
  for_each = toset(["kept", "lost"])
  filename = "%s/${each.key}"
  content  = "note"
}
"""


def test_nothing_is_applied_that_no_comment_showed(server, repository, tmp_path):
    print(f"\nKL_TEST_SEED={SEED}")
    team = Team(server, repository, tmp_path / "cloud")
    team.set_up()
    for number in range(MERGES):
        if number == REVERT:
            team.revert_last_merge()
        elif number == FAILURE:
            team.merge_a_failing_apply()
        else:
            if number == DRIFT:
                team.lose_a_file()
            team.merge_any(may_be_late=number + 1 not in (REVERT, FAILURE, MERGES))
    print(f"{team.second_looks} of {MERGES} merges needed a second look")

    night = team.run_night()
    assert night.exit_code == 0, night.log
    for root in ROOTS:
        plan = team.plan_with_terraform(root)
        assert plan.returncode == 0, plan.stdout
    assert team.second_looks < MERGES * 2 / 3, "most merges must apply at once"


class Team:
    def __init__(self, server, repository, cloud):
        self._server, self._repository, self._cloud = server, repository, cloud
        self._random, self._values = Random(SEED), (f"value-{n:03}" for n in count())
        # The open pull requests, by the one file that each edits.
        self._open = {}
        # The merges whose runs have not started: the pull request, its comment and its commit.
        self._waiting = []
        # The files of the last merge, as they were before it.
        self._undo = {}
        self.second_looks = 0

    def set_up(self):
        repository = self._repository
        repository.use_providers("local")
        repository.git("rm", "--quiet", "backend.tf", "main.tf")
        files = {f"{root}/backend.tf": repository.backend(f"/{root}") for root in ROOTS}
        files[RELEASE] = self._new_text(RELEASE)
        files["dns/main.tf"] = resource("zone", "zone")
        files["app/main.tf"] = READER % f"{self._server.url}/v1/states/{repository.state}/network"
        files["files/main.tf"] = NOTES % self._cloud
        repository.commit_files(files)
        run = repository.apply_offer(repository.by_hand().summary)
        assert run.exit_code == 0, run.log

    def merge_any(self, *, may_be_late):
        wanted = self._random.randint(1, MAX_OPEN)
        while len(self._open) < wanted:
            self._propose()
        file = self._random.choice(list(self._open))
        self._undo = {file: self._text_on_main(file)}
        self._merge(self._open.pop(file))
        if not (may_be_late and self._random.random() < 0.15):
            self._start_waiting_runs()

    def revert_last_merge(self):
        self._merge(self._repository.propose(self._undo))
        self._start_waiting_runs()

    def merge_a_failing_apply(self):
        # It fails only the first time.
        command = f"! mkdir {self._cloud}/tried"
        provisioner = f'provisioner "local-exec" {{ command = "{command}" }}'
        flaky = resource("flaky", next(self._values), provisioner)
        self._merge(self._repository.propose({"dns/flaky.tf": flaky}))
        before = self.second_looks
        self._start_waiting_runs()
        assert self.second_looks == before + 1

    def lose_a_file(self):
        (self._cloud / "lost").unlink()
        assert self.run_night().exit_code == 1

    def run_night(self):
        return self._within("", self._repository.run, "schedule", self._main())

    def plan_with_terraform(self, root):
        directory = self._repository.new_directory()
        self._repository.check_out("main", directory)
        token = self._server.client.headers["Authorization"].split()[1]
        login = {"HOME": str(directory), "TF_HTTP_USERNAME": "ann", "TF_HTTP_PASSWORD": token}
        script = "terraform init && terraform plan -detailed-exitcode"
        return self._repository.run_script("/bin/sh", script, directory / root, login)

    def _propose(self):
        """Open a pull request that adds, changes or removes a block, or changes an output."""
        files = [RELEASE, *(f"{root}/{root}_{n}.tf" for root in ROOTS for n in range(3))]
        file = self._random.choice([name for name in files if name not in self._open])
        is_removal = file != RELEASE and self._text_on_main(file) and self._random.random() < 0.3
        text = "" if is_removal else self._new_text(file)
        self._open[file] = self._within("", self._repository.propose, {file: text})

    def _new_text(self, file):
        value = next(self._values)
        if file == RELEASE:
            return f'output "release" {{ value = "{value}" }}\n'
        return resource(file.partition("/")[2].removesuffix(".tf"), value)

    def _merge(self, request):
        how = self._random.choice(["squash", "squash", "merge", "rebase"])
        self._waiting.append((request, request.last_comment, self._repository.merge(request, how)))

    def _start_waiting_runs(self):
        """Start them in any order. After each red run, a person applies what it offers."""
        self._random.shuffle(self._waiting)
        while self._waiting:
            request, shown, commit = self._waiting.pop()
            run = self._within(shown, self._repository.run, "push", commit)
            assert request.comments[0]["body"] == shown
            result = request.last_comment
            assert result.startswith("**Applied.**") == (run.exit_code == 0), run.log
            if run.exit_code:
                self.second_looks += 1
                run = self._within(result, self._repository.apply_offer, result)
                assert run.exit_code == 0, run.log

    def _within(self, shown, action, *arguments):
        """Do something, and check that the text `shown` has every change that it makes."""
        before = self._objects()
        result = action(*arguments)
        after = self._objects()
        for address in before.keys() | after.keys():
            if before.get(address) != after.get(address):
                assert address in shown
                assert after.get(address, "") in shown
        return result

    def _objects(self):
        """Return the value of each object that exists, by its address."""
        found = {}
        for root in ROOTS:
            inputs = stored_inputs(self._server, f"{self._repository.state}/{root}")
            found |= {f"terraform_data.{name}": value for name, value in inputs.items()}
        if (self._cloud / "lost").exists():
            found['local_file.note["lost"]'] = "note"
        return found

    def _text_on_main(self, file):
        path = self._repository.origin / file
        return path.read_text() if path.exists() else ""

    def _main(self):
        return self._repository.git("rev-parse", "main")
