"""The entry point of `kl plan -recursive` and `kl apply -recursive`, once the roots are found.

This file has the steps that concern the whole run: it starts the scheduler, compares the results of
all root modules, and writes the reports. running/decisions.py follows a single root.
"""

import uuid
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from pyengine.client import git
from pyengine.client.git.work_tree import read_work_tree
from pyengine.client.invocation import Invocation
from pyengine.client.planning.guards.judging import judge
from pyengine.client.planning.reporting.unfinished_runs import (
    warn_of_unfinished,
)
from pyengine.client.planning.request import Request
from pyengine.client.policies.checking import require_known
from pyengine.client.policies.report import OVERRIDE, Report
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.discovering.servers import own_states
from pyengine.client.roots.outcome import Outcomes
from pyengine.client.roots.reviewing import plan_json, report
from pyengine.client.roots.reviewing.conclusion import Conclusion
from pyengine.client.roots.reviewing.digests import NO_DIGEST, RootDigest, root_digest
from pyengine.client.roots.reviewing.policies import check_run, find_policies
from pyengine.client.roots.reviewing.review_file import Review, find_missing, review_of
from pyengine.client.roots.reviewing.shared_objects import add_warnings
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.cases import EndedRun
from pyengine.client.roots.running.decisions import Decisions
from pyengine.client.roots.running.jobs import Jobs
from pyengine.client.roots.running.recording import record_clean_skips, record_unfinished
from pyengine.client.roots.running.scheduler import run_roots
from pyengine.client.roots.running.work import RunOptions
from pyengine.client.roots.skipping.survey import ReceiptComparison
from pyengine.client.terraform import flags as terraform_flags
from pyengine.errors import EXIT_FAILED


def run_repository(
    repository: Repository,
    given: Request,
    options: RunOptions,
    command_with: Callable[[list[str]], str],
) -> int:
    """Plan or apply the selected roots, and return the exit status as for -detailed-exitcode.

    `given` has the user's flags. For advice in the report, `command_with` returns the user's
    command for other roots.
    """
    request = _request_for_roots(given, options)
    repository.invocation.review = options.review.checksum if options.review else None
    missing = find_missing(options.review, repository) if options.review else []
    if request.ignored_policies:
        require_known(request.ignored_policies, find_policies(repository))
    request = _with_reviewed_overrides(repository.invocation, request, options.review)
    if options.plan_json:
        plan_json.create_directory(options.plan_json)
    review_id = options.review.id if options.review else str(uuid.uuid4())
    tree = None
    if options.out or options.review:
        tree = git.current_tree(repository.top)
        options = _with_review(repository, options, review_id, tree)
    # The files are hashed first, so that an edit during the plan does not count as reviewed.
    digests = _hash_roots(repository, options) if options.out else {}

    work_tree = None if request.full or request.is_destroy else read_work_tree(repository.top)
    decisions = Decisions(repository, request, options)
    jobs = Jobs(repository.invocation, repository.reporter.output)
    run_roots(
        decisions.order.roots,
        decisions.comparison.errors,
        decisions.decide,
        decisions.outcomes,
        jobs,
        most_jobs=_count_jobs(repository, request, options),
        fail_fast=options.fail_fast,
        on_end=decisions.reconsider,
    )
    outcomes = {root: decisions.outcomes[root] for root in decisions.order.roots}

    record_clean_skips(repository, outcomes, work_tree)
    warnings = add_warnings(repository, outcomes)
    refusal = None
    if request.will_apply:  # each root has had its verdict
        record_unfinished(repository, outcomes, missing)
        policies = sum((outcome.policies for outcome in outcomes.values()), Report())
    else:
        _add_unfinished_runs(repository, outcomes)
        policies = check_run(repository, outcomes, request.ignored_policies)
        refusal = judge(EndedRun(repository, request, outcomes, policies)).refusal

    if options.out:
        review = review_of(review_id, repository, outcomes, digests, request, policies, tree)
        review.write(options.out)
    if options.plan_json:
        plan_json.write_index(
            options.plan_json, outcomes, changed=not request.full, refresh=request.refreshes
        )
    conclusion = Conclusion(
        repository, request, options, decisions.order, decisions.comparison, command_with
    )
    conclusion.report(outcomes, missing, warnings, policies)
    if jobs.is_interrupted or missing or refusal:
        return EXIT_FAILED
    named = {root.name: outcome for root, outcome in outcomes.items()}
    return report.exit_code(
        request.command, named, has_review=bool(options.out), verifies=options.verify
    )


def list_roots(repository: Repository, given: Request, options: RunOptions) -> list[dict[str, Any]]:
    """Return the rows of -list: the roots in their order, and whether each would be planned."""
    request, order = _request_for_roots(given, options), Order(repository)
    comparison = ReceiptComparison(
        repository, order, changed=not request.full, refreshes=request.refreshes
    )
    return report.describe(repository, order, comparison)


def _request_for_roots(given: Request, options: RunOptions) -> Request:
    """Return the request for each root, from the user's flags."""
    flags, is_apply = given.flags, given.command == "apply"
    has_review = options.review is not None
    has_review_file = has_review or options.out is not None
    plans_all_blocks = not given.changed
    # Only a plan of the changed blocks that nobody will apply needs no access to the cloud.
    refreshes = is_apply or has_review_file or plans_all_blocks
    return replace(
        given,
        flags=[*terraform_flags.without(flags, "-json"), "-input=false"],
        # Every root is planned as with -changed. `full` then leaves out no block.
        changed=True,
        full=plans_all_blocks,
        allow_removed=given.allow_removed or plans_all_blocks or has_review_file,
        will_apply=is_apply,
        is_approved=given.is_approved or has_review,
        has_review=has_review,
        is_recursive=True,
        refreshes=terraform_flags.is_on(flags, "-refresh", default=refreshes),
    )


def _with_review(
    repository: Repository, options: RunOptions, review_id: str, tree: str | None
) -> RunOptions:
    """Add what the roots need to write or to apply a review. `tree` is git's for this checkout."""
    reviewed_tree = options.review.tree if options.review else None
    return replace(
        options,
        review_id=review_id,
        review_keys=repository.servers.review_keys(repository.heads, review_id),
        has_other_commit=bool(tree and reviewed_tree and tree != reviewed_tree),
    )


def _hash_roots(repository: Repository, options: RunOptions) -> dict[DiscoveredRoot, RootDigest]:
    """Return the digests of each selected root for a new review."""
    digests = dict.fromkeys(repository.roots, NO_DIGEST)
    for root in digests.keys() & options.review_keys.keys():
        unbound = repository.servers.settings(root).unbound_attributes
        digests[root] = root_digest(root, root.checkout, options.review_keys[root], unbound)
    return digests


def _add_unfinished_runs(repository: Repository, outcomes: Outcomes) -> None:
    """Warn of other runs in the roots' states. A killed run may have left no change to plan."""
    wanted = own_states(repository.heads)
    found = repository.servers.unfinished_runs(wanted)
    for (root, address), runs in zip(wanted, found, strict=True):
        outcomes[root].notices += warn_of_unfinished(address.state, runs)


def _with_reviewed_overrides(
    invocation: Invocation, request: Request, review: Review | None
) -> Request:
    """Also ignore the policies that the review has ignored, and record that with each run."""
    if not (review and review.ignored_policies):
        return request
    added = [name for name in review.ignored_policies if name not in request.ignored_policies]
    invocation.overrides += [f"{OVERRIDE} {name}" for name in added]
    return replace(request, ignored_policies=[*request.ignored_policies, *added])


def _count_jobs(repository: Repository, request: Request, options: RunOptions) -> int:
    """Return how many roots may run at a time.

    Two concurrent applies could each pass a policy that they violate together. So they take turns,
    unless a review has checked their plans together.
    """
    review = options.review
    is_concurrent_apply = request.will_apply and min(options.most_jobs, len(repository.roots)) > 1
    if not is_concurrent_apply:
        return options.most_jobs
    if review:
        changing_roots = [root for root in review.roots if root.changes]
        if len(changing_roots) < 2:
            return options.most_jobs

    unchecked = find_policies(repository, only_mandatory=True) - set(request.ignored_policies)
    if review and review.passed_policies:
        unchecked -= set(review.passed_policies)
    if not unchecked:
        return options.most_jobs
    repository.reporter.notice(
        "applying one root module at a time, so that policies see the earlier changes"
    )
    return 1
