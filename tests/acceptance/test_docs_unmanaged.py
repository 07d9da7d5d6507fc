"""The page about unmanaged objects."""

import re

import pytest

from tests.support.clouds.listing import (
    found,
    let_time_pass,
    log_group,
    remove_everything,
    run_listing,
)
from tests.support.project.pages import PAGES
from tests.support.project.reader import reading
from tests.support.states.findings import Team, aws


@pytest.mark.costly
def test_unmanaged(service, tmp_path):
    team = Team(service.backend("prod"))
    team.apply(log_group("app"), aws("aws_db_instance.main"))
    lists = [
        found("aws_cloudwatch_log_group", "app"),
        found("aws_iam_role", "vendor-audit", region="global"),
    ]
    run_listing(team.backend, *lists)
    let_time_pass(service, "9 days")
    run_listing(team.backend, *lists, found("aws_instance", ("i-0a1b2c3d", "debug (i-0a1b2c3d)")))
    with reading(tmp_path, service.database, KL_STATE_URL=team.backend.address) as reader:
        reader.read("docs/drift/unmanaged-objects.md")
    remove_everything(service)


def test_the_page_names_each_listed_type(service):
    text = PAGES["docs/drift/unmanaged-objects.md"].read_text("utf-8")
    table = text.partition("| Network |")[2].partition("\n\n")[0]
    listed = {name for (name,) in service.rows("select type from kl_internal.listed_types")}
    assert {f"aws_{name}" for name in re.findall(r"`(\w+)`", table)} == listed
