"""Which attributes a query reads. Where its text leaves a doubt, it may read any."""

import pglast
import pytest

from pyengine.queries.user_sql.flattening import flatten
from pyengine.queries.user_sql.reads import find_reads


def reads_of(sql):
    statement = pglast.parse_sql(sql)[0].stmt
    flatten(statement, {})
    return find_reads(statement)


@pytest.mark.parametrize(
    ("sql", "attributes"),
    [
        ("select count(*), max(address) from inventory", ""),
        ("select properties ->> 'a', i.attributes -> 'b' -> 'c' from inventory as i", "a b"),
        ("select properties #>> '{a,0,b}', properties #> array['c', 'd'] from inventory", "a c"),
        ("select properties['a']['b'], properties ? 'c' from inventory", "a c"),
        ("""select properties @> '{"a": {"b": 1}, "c": 2}'::jsonb from inventory""", "a c"),
        ("""select properties @? '$.a[*] ? (@.b like_regex "x$")' from inventory""", "a"),
        ("select jsonb_extract_path_text(properties, 'a', 'b') from inventory", "a"),
        ("select json_value(properties, '$.a.b') from inventory", "a"),
        ("select r from inventory, jsonb_array_elements(properties -> 'a') as r", "a"),
        ("select t.k from inventory, jsonb_each(properties -> 'a') as t (k, v)", "a"),
        ("with i as (select * from inventory) select properties ->> 'a' from i", "a"),
        ("select properties -> 'a' from (select properties from inventory) as i", "a"),
        ("select * from (select address from inventory) as i", ""),
        ("select from states where exists (select * from inventory)", ""),
        ("with a as (select type from inventory), b as (select * from a) select * from b", ""),
        ("select count(i), count(i.*) from states left join inventory as i using (state_id)", ""),
        ("with inventory as (select * from inventory) select * from inventory", None),
        ("select jsonb_extract_path(properties, variadic '{a}') from inventory", None),
        ("table inventory", None),
        ("select i from inventory as i", None),
        ("select to_jsonb(x) from inventory_at(now()) as x", None),
        ("select properties from inventory", None),
        ("select properties::text ~ 'a' from inventory", None),
        ("select properties ->> name from inventory", None),
        ("select properties @? '$.*.a' from inventory", None),
        ("select properties @? '$.keyvalue()' from inventory", None),
        ("select p ->> 'a' from (select properties as p from inventory) as i", "a"),
        ("select p ->> 'a' from (select properties from inventory) as i (p)", "a"),
        ("with i as (select properties from inventory) select * from i", None),
        ("select count(*) from (select distinct properties from inventory) as i", None),
        ("select count(*) from (select properties from inventory group by 1) as i", None),
        ("select (select * from (select properties from inventory limit 1) as i)", None),
        ("select count(*) from inventory natural join resources", None),
        ("select count(*) from inventory join resources using (attributes)", None),
    ],
)
def test_the_attributes_of_a_query(sql, attributes):
    reads = reads_of(sql)
    is_open = reads.whole_documents or reads.whole_rows
    assert (None if is_open else " ".join(sorted(reads.attributes))) == attributes


def test_the_names_of_a_query():
    reads = reads_of("select i.tags from kl.inventory as i join states using (state_id), f(region)")
    assert reads.sources == {"inventory", "states", "f"}
    assert reads.columns == {"tags", "state_id", "region"}
