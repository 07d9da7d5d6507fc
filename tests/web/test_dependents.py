"""The lists of dependents and dependencies are complete, or say what they lack."""

import pytest
from playwright.sync_api import expect

from tests.support.servers.service import running_server
from tests.support.states.documents import instance, remote_state, resource, state

pytestmark = pytest.mark.costly

NO_DATA_SOURCES = "Terraform stores no dependencies for data sources"


@pytest.fixture(scope="module")
def filled(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        yield server


def test_identifiers_lead_through_several_states(visitor):
    ids = [f"0a1b2c3d-0000-4000-8000-00000000000{no}" for no in range(3)]
    for no, own in enumerate(ids):
        user = instance({"id": own, "parent": ids[no - 1]})
        visitor.server.backend(f"ring/{no}").post(state(1, resource("a", user))).raise_for_status()
    visitor.open("/ui/downstream?state=ring/0&address=terraform_data.a")
    expect(visitor.page.locator(".say")).to_contain_text("2 resources in 2 states")
    expect(visitor.page.locator("td a.name")).to_have_text(["ring/1", "ring/2"])


def test_the_pages_say_that_data_sources_have_no_dependencies(visitor):
    document = state(1, resource("a"), remote_state("none"))
    visitor.server.backend("lookup").post(document).raise_for_status()
    for view, address in (
        ("impact", "terraform_data.a"),
        ("downstream", "terraform_data.a"),
        ("resource", "data.terraform_remote_state.upstream"),
    ):
        visitor.open(f"/ui/{view}?state=lookup&address={address}")
        expect(visitor.page.locator("main")).to_contain_text(NO_DATA_SOURCES)


def test_a_cut_list_of_dependencies_links_to_the_rest(visitor):
    hosts = resource("host", *(instance(index_key=no) for no in range(12)))
    pool = resource("pool", instance(dependencies=["terraform_data.host"]))
    top = resource("top", instance(dependencies=["terraform_data.host", "terraform_data.pool"]))
    visitor.server.backend("cut").post(state(1, hosts, pool, top)).raise_for_status()
    section = visitor.page.locator("#dependencies")
    for address, shown, total in (("pool", 7, 12), ("top", 1, 13)):
        visitor.open(f"/ui/resource?state=cut&address=terraform_data.{address}")
        expect(section.locator("li")).to_have_count(shown)
        section.get_by_role("link", name="All dependencies").click()
        expect(section.locator("li")).to_have_count(total)
        expect(section.locator("li").nth(11)).to_contain_text("host[11]")
        expect(section.get_by_role("link", name="All dependencies")).to_have_count(0)
