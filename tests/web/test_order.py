"""The order and the labels of lists and of the module map. These tests need no browser."""

import html
import re
from collections.abc import Iterator
from itertools import combinations

import pytest

from tests.support.servers.clusters import Cluster
from tests.support.servers.service import Backend, Server, running_server
from tests.support.states.documents import ENCRYPTED, instance, resource, state


@pytest.fixture(scope="module")
def server(newest_cluster: Cluster) -> Iterator[Server]:
    """A server with the states x/a, x/b and x/c, which differ in every column, and y/d."""
    with newest_cluster.clone() as database, running_server(database) as running:
        for name, objects, drifted, version, actor in (
            ("c", 10, 1, "1.5.7", "ann"),
            ("a", 9, 2, "1.11.4", "amy"),
            ("b", 2, 0, "1.9.8", "Bob"),
        ):
            backend = running.backend(f"x/{name}")
            blocks = [resource(f"r{no}") for no in range(objects)]
            backend.post(state(1, *blocks, terraform_version=version)).raise_for_status()
            if drifted:
                for block in blocks[:drifted]:
                    block["instances"][0]["attributes"]["size"] = "large"
                document = state(2, *blocks, terraform_version=version)
                backend.post(document, source="refresh").raise_for_status()
            running.superuser.execute(
                "update kl_internal.state_versions set actor = %s"
                " where state_id = (select id from kl_internal.states where name = %s)",
                (actor, backend.name),
            )
        running.backend("y/d").post(ENCRYPTED).raise_for_status()
        yield running


def _get(server: Server, path: str) -> str:
    return html.unescape(server.client.get(path).raise_for_status().text)


def _order(server: Server, query: str) -> str:
    return "".join(re.findall(r'href="/ui/state\?name=.%2F(.)"', _get(server, f"/ui?{query}")))


@pytest.mark.parametrize(
    ("column", "ascending"),
    [
        ("name", "abc"),
        ("objects", "bac"),
        ("applied", "cab"),
        ("actor", "acb"),
        ("drift", "bca"),
        ("refreshed", "bca"),  # b was never refreshed
        ("terraform", "cba"),
    ],
)
def test_states_sort_by_each_column(server: Server, column: str, ascending: str) -> None:
    assert _order(server, f"prefix=x/&sort={column}") == ascending
    assert _order(server, f"prefix=x/&sort=-{column}") == ascending[::-1]


@pytest.mark.variant
@pytest.mark.parametrize("sort", ["objects", "-objects", "refreshed", "-refreshed"])
def test_states_without_a_value_come_last(server: Server, sort: str) -> None:
    assert _order(server, f"sort={sort}")[3:] == "d"


@pytest.mark.variant
@pytest.mark.parametrize(
    ("query", "header"),
    [
        ("", ("ascending", "/ui?sort=-name", "State")),
        ("q=x&sort=-drift", ("descending", "/ui?q=x&sort=drift", "Drift")),
        ("prefix=x/&sort=actor", ("ascending", "/ui?prefix=x%2F&sort=-actor", "By")),
    ],
)
def test_the_sorted_header_reverses_the_order(
    server: Server, query: str, header: tuple[str, ...]
) -> None:
    page = _get(server, f"/ui?{query}")
    assert re.findall(r'aria-sort="(\w+)"><a class="sort" href="(.*?)">(\w+)<', page) == [header]


@pytest.mark.variant
def test_the_filter_and_the_directories_keep_the_order(server: Server) -> None:
    page = _get(server, "/ui?q=x&sort=-drift")
    assert '<input type="hidden" name="sort" value="-drift">' in page
    assert 'href="/ui?prefix=x%2F&q=x&sort=-drift"' in page


@pytest.mark.parametrize("sort", ["size", "-", "--name", "Name", "name desc", "<b>"])
def test_an_unknown_column_is_rejected(server: Server, sort: str) -> None:
    response = server.client.get("/ui", params={"sort": sort})
    assert response.status_code == 400
    assert f'cannot sort by "{sort}": use one of name, objects' in html.unescape(response.text)
    assert "<b>" not in response.text


@pytest.mark.costly
def test_the_map_has_counts_in_parentheses_and_equal_modules_in_reading_order(
    backend: Backend,
) -> None:
    sizes = {"yard": 9} | {f"ship_{no}": 3 for no in range(1, 25)}
    blocks = [resource(f"r{no}", module=f"module.{m}") for m in sizes for no in range(sizes[m])]
    backend.post(state(1, *blocks)).raise_for_status()
    page = _get(backend.server, f"/ui/state?name={backend.name}")
    _, *maps = page.split('<svg class="map ')
    assert len(maps) == 2
    for drawn in maps:
        labels = re.findall(r'<div class="label".*?>(.*?)</div>', drawn)
        assert [re.sub("<.*?>", "", label) for label in labels] == [
            f"{module} ({size})" for module, size in sizes.items()
        ]
        boxes = re.findall(r'<svg x="(\S+)%" y="(\S+)%" \S+ height="(\S+)%" overflow=', drawn)
        ships = [tuple(map(float, box)) for box in boxes[1:]]
        assert len(ships) == 24
        for (x, y, height), (later_x, later_y, _) in combinations(ships, 2):
            is_beside = abs(later_y - y) < height / 5
            assert later_x > x if is_beside else later_y > y or later_x > x


@pytest.mark.variant
def test_states_without_a_terraform_version_share_one_row(backend: Backend) -> None:
    backend.post(state(1, terraform_version="")).raise_for_status()
    backend.server.backend().post(ENCRYPTED).raise_for_status()
    assert _get(backend.server, "/ui/versions").count('<td class="name">unknown<') == 1


@pytest.mark.variant
def test_numbers_in_names_sort_by_value(backend: Backend) -> None:
    numbers = ["1", "2", "10"]
    attributes = {f"ship_{no}": "" for no in numbers}
    instances = [instance(attributes, index_key=f"ship_{no}") for no in numbers]
    outputs = {name: {"value": "", "type": "string"} for name in attributes}
    backend.post(state(1, resource("a", *instances), outputs=outputs)).raise_for_status()
    for path, pattern in (
        ("outputs?", r">ship_(\d+)<"),
        ("resource?address=terraform_data.a&", r'<b>a\["ship_(\d+)'),
        ('resource?address=terraform_data.a["ship_1"]&', r"<td>ship_(\d+)<"),
    ):
        page = _get(backend.server, f"/ui/{path}state={backend.name}")
        assert re.findall(pattern, page) == numbers, path


@pytest.mark.variant
@pytest.mark.parametrize(
    ("name", "reason"), [("x/b", "was never refreshed"), ("y/d", "cannot be refreshed")]
)
def test_the_drift_of_a_state_without_a_refresh_is_unknown(
    server: Server, name: str, reason: str
) -> None:
    page = _get(server, f"/ui/drift?state={name}")
    assert "Drift is unknown" in page
    assert reason in page
    assert "No drift" not in page
