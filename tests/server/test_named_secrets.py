"""One table of secrets and harmless neighbours, at every exit."""

import json

import pytest

from tests.support.states.named_secrets import (
    ARN,
    HARMLESS,
    MASK,
    PLANTED,
    SHOWN,
    decoded,
    document,
    planted,
)
from tests.support.states.readers import pages, query_results

NEW_MASK = "(new sensitive value)"


@pytest.fixture(scope="module")
def app(service):
    """A state in which a refresh has changed every secret."""
    backend = service.backend()
    backend.post(document(1)).raise_for_status()
    refreshed = service.client.post(backend.path, params={"source": "refresh"}, json=document(2))
    refreshed.raise_for_status()
    return backend


def value(app, query):
    [(found,)] = app.server.as_kl_server(query, name=app.name)
    return found


def review(backend, before, after, actions=("update",), **more):
    change = {"address": "acme_app.a", "type": "acme_app", "actions": actions}
    change |= {"before": before, "after": after, **more}
    plan = {"state": backend.name, "terraform_version": "1.15.0", "objects": [change]}
    plan["review_id"] = "r"
    response = backend.server.client.post("/v1/plan-values", json=plan)
    assert response.status_code == 200, response.text
    assert PLANTED not in response.text
    return response.json()[0]


def test_resources(app):
    shown = value(app, "select attributes from kl.resources where state_name = %(name)s")
    assert decoded(shown) == SHOWN


def test_outputs(app):
    query = "select jsonb_object_agg(name, value) from kl.outputs where state_name = %(name)s"
    assert decoded(value(app, query)) == {"all": SHOWN, "db_password": MASK, "db_password_arn": ARN}


def test_a_query_reads_the_other_fields_of_a_json_string(app):
    image = "(attributes ->> 'containers')::jsonb #>> '{0,image}'"
    query = f"select {image} from kl.resources where state_name = %(name)s"
    assert value(app, query) == "postgres:15"


@pytest.mark.slow
def test_a_diff_names_the_changed_secrets(app):
    changes = value(app, "select changes from kl.diff_versions(%(name)s) where type = 'acme_app'")
    assert {"path": "variables.DB_PASS", "old": MASK, "new": MASK} in changes
    assert "containers" in [change["path"] for change in changes]


@pytest.mark.slow
def test_drift(app):
    query = "select current_attributes from kl.drift where state_name = %(name)s"
    assert decoded(value(app, query)) == SHOWN


@pytest.mark.slow
def test_no_view_or_function_shows_a_secret(app):
    with app.server.database.connect("kl_query") as analyst:
        results = dict(query_results(analyst))
    assert [query for query, rows in results.items() if PLANTED in rows] == []
    assert "shop-database" in results["select * from kl.resource_history"]


@pytest.mark.slow
def test_web_ui(app):
    shown = dict(pages(app.server))
    assert [url for url, page in shown.items() if PLANTED in page] == []
    assert any("shop-database" in page for url, page in shown.items() if "/resource?" in url)


@pytest.mark.slow
def test_a_review_of_a_new_object(backend):
    assert decoded(review(backend, None, planted(1), ["create"])["values"]["after"]) == SHOWN


@pytest.mark.slow
def test_a_review_labels_the_changed_field_of_a_json_string(backend):
    values = review(backend, planted(1), planted(2))["values"]
    assert values["after"].keys().isdisjoint(HARMLESS)
    [container] = json.loads(values["after"]["containers"])
    assert container["image"] == "postgres:15"
    assert container["environment"][0] == {"name": "DB_PASS", "value": NEW_MASK}


@pytest.mark.slow
@pytest.mark.parametrize(("image", "paths"), [("postgres:15", []), ("x", ["containers.image"])])
def test_a_review_binds_the_other_fields_of_a_json_string(backend, image, paths):
    reviewed = review(backend, None, planted(1), ["create"])["values"] | {"unbound": []}
    after = planted(1) | {"containers": planted(1)["containers"].replace("postgres:15", image)}
    result = review(backend, None, after, ["create"], reviewed=reviewed)
    assert [difference["path"] for difference in result["unreviewed"]] == paths


@pytest.mark.slow
def test_a_review_binds_the_image_beside_a_weak_password(backend):
    def pod(image):
        return {"spec": [{"image": image, "env": [{"name": "DB_PASSWORD", "value": "postgres"}]}]}

    reviewed = review(backend, pod("postgres:15"), pod("postgres:16"))["values"] | {"unbound": []}
    result = review(backend, pod("postgres:15"), pod("postgres:17"), reviewed=reviewed)
    assert len(result["unreviewed"]) == 1


@pytest.mark.slow
def test_a_rerun_accepts_the_defaults_that_a_provider_adds_beside_a_masked_field(backend):
    def task(image, **defaults):
        return {"containers": json.dumps([{"image": image, "token": f"{PLANTED}x"} | defaults])}

    reviewed = review(backend, task("v1", essential=True), task("v2"))["values"] | {"unbound": []}
    applied, missed = task("v2", essential=True), task("v1", essential=True)
    assert review(backend, applied, applied, ["no-op"], reviewed=reviewed)["unreviewed"] == []
    differences = review(backend, missed, missed, ["no-op"], reviewed=reviewed)["unreviewed"]
    assert "containers.image" in [difference["path"] for difference in differences]


@pytest.mark.slow
def test_a_planned_data_source_takes_the_marks_of_a_planned_resource(backend):
    values = {"type": "acme_app", "after": {"pin": f"{PLANTED}x", "size": "large"}}
    marks = [[{"type": "get_attr", "value": "pin"}]]
    objects = [
        values | {"address": "acme_app.a", "actions": ["create"], "marks": marks},
        values | {"address": "data.acme_app.a", "actions": ["read"]},
    ]
    plan = {"state": backend.name, "terraform_version": "1.15.0", "objects": objects}
    shown = backend.server.client.post("/v1/plan-values", json=plan).json()
    assert [each["values"]["after"] for each in shown] == [{"pin": MASK, "size": "large"}] * 2
