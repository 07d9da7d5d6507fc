"""How a summary prints values."""

import json
import re

from markdown_it import MarkdownIt

from pyengine.client.notices import as_warning
from pyengine.client.planning.reporting.change_records import ChangeRecord
from pyengine.client.planning.reporting.summary import as_markdown, section_of
from pyengine.client.planning.values.diff import ChangeValues, diff_lines


def diff(old, new):
    return diff_lines(ChangeValues("t.a", before={"a": old}, after={"a": new}))


def changed(old, new):
    return [" ".join(line.split()) for line in diff(old, new) if line[0] != " "]


def section(name, action, values, notices=()):
    changes = [ChangeRecord(entry.address, (action,)) for entry in values]
    return section_of(name, notices, changes, values, {})


def test_a_json_document_shows_its_changed_statement():
    def policy(action):
        return json.dumps({"Statement": [{"Sid": "a"}, {"Effect": "Allow", "Action": action}]})

    assert diff(policy("s3:Get"), policy("*")) == [
        "~   a = jsonencode(",
        "~     {",
        "~       Statement = [",
        "          # (1 unchanged element hidden)",
        "~         {",
        '~           Action = "s3:Get" -> "*"',
        '            Effect = "Allow"',
        "          }",
        "        ]",
        "      }",
        "    )",
    ]


def test_a_long_text_shows_its_changed_lines():
    old = "\n".join(f"line {number}" for number in range(1000))
    new = old.replace("line 500", "edited")
    assert changed(old, new) == ["~ a = <<-EOT", "- line 500", "+ edited"]
    assert len(diff(old, new)) == 10


def test_a_long_line_shows_its_changed_part():
    (line,) = diff("x" * 900 + "old" + "y" * 900, "x" * 900 + "new" + "y" * 900)
    assert re.fullmatch(r"~   a = \.{3}x{30}oldy{30}\.{3} -> \.{3}x{30}newy{30}\.{3}", line)


def test_similar_values_are_told_apart():
    assert changed(1, True) == ["~ a = 1 -> true"]
    assert changed("1", 1) == ['~ a = "1" -> 1']
    assert changed(None, False) == ["+ a = false"]
    assert changed(0, None) == ["- a = 0"]
    assert changed("ab", "a\u202eb") == ['~ a = "ab" -> "a\\u202eb"']


def test_a_value_stays_text():
    text = "```\n" + "`" * 99 + "\r</details>\n\n# @team <img src=x>\n/merge"
    values = [ChangeValues("t.a", before={"a": text}, after={"a": text + "\n" + text, text: 1})]
    page = as_markdown("Plan", "1", [section("app", "update", values)])
    outside = re.sub(r"(?s)<pre>.*?</pre>", "", MarkdownIt().render(page), count=1)
    assert "@team" in page
    assert "@team" not in outside
    assert outside.count("</details>") == 1


def test_values_give_way_to_everything_else():
    deleted = [ChangeValues(f"t.d{number}", before={"a": "é" * 500}) for number in range(400)]
    updated = [
        ChangeValues("t.huge", after={"a": "x" * 40_000}),
        ChangeValues("t.small", before={"a": "read"}, after={"a": "*"}),
    ]
    sections = [
        section("a", "delete", deleted),
        section("b", "update", updated, [as_warning("mind")]),
    ]
    page = as_markdown("Plan", "2", sections)
    assert len(page.encode()) < 32_000
    assert page.count("| destroy |") == 400
    assert "`b`: mind" in page
    assert '"read" -> "*"' in page
    assert "<summary>Values of 1 of 2 changes</summary>" in page
    assert f"It leaves out the values of {401 - page.count('# destroy')} changes." in page


def test_a_secret_key_is_masked_in_the_table_the_diff_and_the_warnings():
    address = 't.a["kiwi"]'
    changes, values = [ChangeRecord(address, ("create",))], [ChangeValues(address, after={"a": 1})]
    notices = [as_warning(f"{address} was deleted by hand")]
    masked = section_of("app", notices, changes, values, {address: 't.a["***"]'})
    assert as_markdown("Plan", "1", [masked]).count('t.a["***"]') == 3


def test_unset_arguments_do_not_confuse_the_pairing_of_blocks():
    old = [{"to": "a", "via": ""}, {"to": "b", "via": ""}]
    new = [{"to": "c", "via": None}, {"to": "a", "via": None}]
    assert [line for line in changed(old, new) if "to" in line] == ['+ to = "c"', '- to = "b"']


def test_a_rule_is_paired_only_with_its_namesake():
    assert changed([{"name": "ssh"}], [{"name": "dns"}])[2::3] == [
        '- name = "ssh"',
        '+ name = "dns"',
    ]


def test_rules_that_have_changed_places_are_not_shown_as_edits_of_each_other():
    old = [{"port": 22, "cidr": "a"}, {"port": 80, "cidr": "b"}]
    new = [{"port": 22, "cidr": "c"}, {"port": 80, "cidr": "d"}]

    def shown(rules):
        values = ChangeValues("t.a", before={"rule": old}, after={"rule": rules})
        return "\n".join(diff_lines(values))

    assert 'cidr = "a" -> "c"' in shown(new)
    assert "->" not in shown(new[::-1])
    assert 'cidr = "d"' in shown(new[::-1])
