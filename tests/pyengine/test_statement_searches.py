"""Which queries may depend on a hidden word of an attribute that they do not name."""

import pglast
import pytest

from pyengine.queries.user_sql.flattening import flatten
from pyengine.queries.user_sql.reads import find_reads


def searches(sql):
    statement = pglast.parse_sql(sql)[0].stmt
    flatten(statement, {})
    return find_reads(statement).compares_text


@pytest.mark.parametrize(
    "sql",
    [
        "select from inventory where properties::text like '%x%'",
        "select from inventory, jsonb_each_text(properties) as e (k, v) where v = 'x'",
        """select from inventory where properties @? '$.** ? (@ == "x")'""",
        "select from inventory as i where to_jsonb(i)::text like '%x%'",
        "select from types.aws_instance as i where i::text like '%x%'",
        "select from (select properties as p from inventory limit 9) as i where p ->> 'a' = 'x'",
        "select from resource_changes where changes::text like '%x%'",
        "select from resource_history where attributes <> previous_attributes",
        "select count(distinct properties) from inventory",
    ],
)
def test_a_search_without_a_path(sql):
    assert searches(sql)


@pytest.mark.parametrize(
    "sql",
    [
        "select *, properties, jsonb_pretty(properties), to_jsonb(i) from inventory as i",
        "select from inventory where properties ->> 'a' = 'x' and properties ? 'b'",
        "select jsonb_object_keys(properties), length(properties::text) from inventory",
        "select count(i) from inventory as i where properties is not null",
        "select properties -> 'a' from (select properties from inventory) as i",
        "select c ->> 'path' from resource_changes, jsonb_array_elements(changes) as c",
        "select from states as s where s::text like '%x%'",
    ],
)
def test_a_harmless_use(sql):
    assert not searches(sql)
