"""Random operations that change objects or their masks, and a record of what they must hide.

An operation takes a random generator, and returns whether it has happened. It has not if the
server refused it, as for a locked state; the caller then repeats it, with other choices.
"""

import json
import uuid
from contextlib import contextmanager

from tests.support.processes.waiting import wait_for
from tests.support.states import random_edits as edits
from tests.support.states.documents import lock_info

# The state that each state reads. Terraform 1.5 writes `old`, so schemas decide what it shows.
UPSTREAMS = {"db": None, "app": "db", "web": "app", "old": "db"}
_STATES = list(UPSTREAMS)
_READERS = [name for name in _STATES if UPSTREAMS[name]]
# Only `old` is pruned. It has no readers and no leaks, whose history the checks rely on.
_UNPRUNED = ["db", "app", "web"]


class Operations:
    def __init__(self, server):
        self._server = server
        # The words whose marks the server has acknowledged. No view may show them.
        self.marked = []
        # The words that wait for a scrub.
        self.leaked = []
        # The words that were scrubbed from all states. No table may contain them.
        self.scrubbed = set()

    def create_states(self, chance):
        """Write the first versions. Each reader has a copy of its upstream's output."""
        for name, upstream in UPSTREAMS.items():
            version = "1.5.7" if name == "old" else "1.15.5"
            document = edits.new_document(chance, name, upstream, version)
            if upstream:
                edits.copy_output(chance, document, self._read(upstream))
            self._server.send("POST", f"/v1/states/{name}", document).raise_for_status()

    def upload(self, chance):
        edit = chance.choice([edits.add, edits.update, edits.update, edits.replace, edits.rename])
        return self._save(chance.choice(_STATES), lambda document: edit(chance, document))

    def destroy(self, chance):
        return self._save(chance.choice(_STATES), lambda document: edits.destroy(chance, document))

    def copy_output(self, chance):
        name = chance.choice(_READERS)
        upstream = self._read(UPSTREAMS[name])
        return upstream is not None and self._save(
            name, lambda document: edits.copy_output(chance, document, upstream)
        )

    def mark_attribute(self, chance):
        return self._save_word(chance, _STATES, edits.mark_attribute, self.marked)

    def mark_output(self, chance):
        return self._save_word(chance, ["db", "app"], edits.mark_output, self.marked)

    def leak(self, chance):
        return self._save_word(chance, _UNPRUNED, edits.leak, self.leaked)

    def refresh(self, chance):
        name = chance.choice(_STATES)
        begun = self._call("begin_refresh", state=name)
        block = self._choose_block(chance, name)
        if not begun.is_success or block is None:
            return False
        # Overwrite any leak, which a scrub may remove before this refresh commits.
        edits.attributes_of(block).update(name=edits.new_word(), tags={"Owner": edits.new_word()})
        found = {"resources": [block], "gone": [], "upgraded": [], "checked": 1}
        run_id = begun.json()["run_id"]
        return self._call("commit_refresh", state=name, run_id=run_id, **found).is_success

    def move(self, chance):
        """Move a resource within its state, or to another."""
        name, to_state = chance.choices(_STATES, k=2)
        block = self._choose_block(chance, name)
        if block is None:
            return False
        moves = [{"address": edits.address_of(block), "to": f"{block['type']}.{edits.new_name()}"}]
        return self._apply("move_resources", state=name, to_state=to_state, moves=moves)

    def remove(self, chance):
        name = chance.choice(_STATES)
        block = self._choose_block(chance, name)
        if block is None:
            return False
        return self._apply("remove_resources", state=name, addresses=[edits.address_of(block)])

    def roll_back(self, chance):
        return self._apply("rollback_state", state=chance.choice(_STATES), to="previous")

    def prune(self, _chance):
        return self._apply("prune_state", state="old", keep="0 seconds")

    def delete_and_restore(self, chance):
        name = chance.choice(_STATES)
        # A repeated request does not find the state that its first attempt has deleted.
        if self._call("delete_state", state=name).status_code not in (200, 204, 404):
            return False

        def is_restored():
            self._call("undelete_state", state=name)
            return self._read(name) is not None

        return wait_for(is_restored)

    def import_schema(self, chance):
        """Reveal some attributes of a type that had no schema, or mark them."""
        shape = {name: chance.random() < 0.2 for name in chance.sample(["name", "arn", "id"], 2)}
        schema = {"source": edits.PROVIDERS["acme_widget"], "type": "acme_widget"}
        types = [schema | {"mode": "managed", "shapes": [shape]}]
        return self._call("import_provider_schemas", types=types).is_success

    def exempt(self, chance):
        choice = {"type": chance.choice(list(edits.PROVIDERS)), "is_exempt": chance.random() < 0.5}
        return self._call("exempt_attribute", attribute="release", **choice).is_success

    def scrub(self, word):
        """Replace a leaked word wherever it is current, and scrub it until no state has it.

        A move or a rollback can spread the word meanwhile. But its source keeps the word in an old
        version, so a search that finds it in no state has missed nothing.
        """

        def rotate(document):
            document.update(json.loads(json.dumps(document).replace(word, edits.new_word())))

        def is_gone():
            holders = self.states_with(word)
            for name in holders:
                if word in json.dumps(self._read(name)):
                    self._save(name, rotate, min_resources=0)
                self._apply("scrub_state", state=name, text=word)
            return not holders

        wait_for(is_gone, seconds=120)
        self.scrubbed.add(word)

    def states_with(self, word):
        """Return the states that have a word in any version."""
        return [
            name
            for name in _STATES
            if self._call("scrub_state", state=name, text=word).raise_for_status().json()
        ]

    def _save_word(self, chance, names, edit, record):
        """Save an edit of one of the states `names`, and then add its word to `record`."""
        words = []
        is_saved = self._save(
            chance.choice(names), lambda document: words.append(edit(chance, document))
        )
        record.extend(words)
        return is_saved

    def _save(self, name, edit, min_resources=2):
        """Lock, read, edit and upload a state, as Terraform does. Return whether it was edited."""
        with self._locked(name) as lock_id:
            document = self._read(name) if lock_id else None
            if document is None or len(edits.managed(document)) < min_resources:
                return False
            edit(document)
            document["serial"] += 1
            response = self._server.send("POST", f"/v1/states/{name}", document, ID=lock_id)
            assert response.is_success, response.text
            return True

    @contextmanager
    def _locked(self, name):
        """Yield the ID of a new lock, or None if the state is locked already."""
        path, lock = f"/v1/states/{name}", lock_info(str(uuid.uuid4()))
        if not self._server.send("LOCK", path, lock).is_success:
            yield None
            return
        try:
            yield lock["ID"]
        finally:
            self._server.send("UNLOCK", path, lock).raise_for_status()

    def _choose_block(self, chance, name):
        """Return a resource of a state, unless it is the last one."""
        document = self._read(name)
        blocks = edits.managed(document) if document else []
        return chance.choice(blocks) if len(blocks) > 1 else None

    def _read(self, name):
        """Return the current document, or None while the state is deleted."""
        response = self._server.send("GET", f"/v1/states/{name}")
        return None if response.status_code == 404 else response.raise_for_status().json()

    def _apply(self, function, **arguments):
        return self._call(function, apply=True, **arguments).is_success

    def _call(self, function, **arguments):
        return self._server.send("POST", f"/v1/call/{function}", arguments)
