"""What the server tells -recursive about many states."""

from uuid import uuid4

from tests.support.states.documents import instance, resource, state


def document(serial, a, b, **outputs):
    typed = {name: {"value": value, "type": "string"} for name, value in outputs.items()}
    return state(
        serial, resource("a", instance({"v": a})), resource("b", instance({"v": b})), outputs=typed
    )


def test_digests_follow_what_a_plan_would_see(service, backend):
    def heads(**more):
        states = [backend.name, backend.name, f"{backend.name}/new"]
        return service.call("state_heads", states=states, slices=["", "a", ""], **more)

    assert backend.post(document(1, 1, 1, x="1", y="1")).is_success
    backend.slice("a", "terraform_data.a")
    (whole, part, new), outputs = heads(), heads(outputs=True)[0]["outputs"]
    assert (new["version_no"], new["digest"]) == (0, None)

    assert backend.post(document(2, 1, 2, x="1", y="2")).is_success
    assert heads()[0]["digest"] != whole["digest"]
    assert heads()[1]["digest"] == part["digest"]
    now = heads(outputs=True)[0]["outputs"]
    assert now["x"] == outputs["x"]
    assert now["y"] != outputs["y"]

    assert backend.post(document(3, 2, 2)).is_success
    assert heads()[1]["digest"] != part["digest"]


def test_only_receipts_of_roots_match(service, backend):
    assert backend.post(document(1, 1, 1)).is_success
    receipts = [
        {"address": address, "digest": digest, "reads": []}
        for address, digest in (("root::2", "root"), ("terraform_data.a", "block"))
    ]
    assert service.call("record_receipts", state=backend.name, version_no=1, receipts=receipts)
    states = [backend.name, backend.name, f"{backend.name}/other"]
    asked = {"states": states, "digests": ["root", "block", "root"]}
    assert service.call("match_root_receipts", **asked) == [True, False, False]
    service.call("drop_receipts", state=backend.name, addresses=["terraform_data.a"])
    assert service.call("match_root_receipts", **asked) == [False] * 3


def test_siblings_are_the_states_of_the_same_repository(service, backend):
    ours, theirs = str(uuid4()), str(uuid4())
    for name, repository in {"a": ours, "b": ours, "gone": ours, "other": theirs}.items():
        assert service.backend(f"{backend.name}/{name}").post(document(1, 1, 1)).is_success
        service.call(
            "record_root", state=f"{backend.name}/{name}", repository=repository, directory=name
        )
    assert service.backend(f"{backend.name}/gone").delete().is_success
    found = service.call("sibling_roots", states=[f"{backend.name}/a"])
    assert [row["directory"] for row in found] == ["a", "b"]
