"""The views of schema kl in groups, for the query page and for the reference in the manual."""

from collections.abc import Sequence
from typing import Any, Final

# In the order in which to learn them. Each of their columns has a comment.
ANALYST_VIEWS: Final = (
    *("inventory", "inventory_history", "resource_changes", "resources", "resource_history"),
    *("resource_references", "states", "state_versions", "drift", "findings", "incomplete_states"),
    *("type_attributes", "unmanaged", "listings", "activity"),
)
_OPERATIONAL: Final = (
    *("apply_runs", "drift_rules", "error_codes", "events", "functions", "holders", "installation"),
    *("provider_configs", "provider_schemas", "refresh_runs", "resource_reservations"),
    *("sensitive_marks", "state_locks", "state_sizes", "state_sources", "unlinked_reads"),
    *("listing_gaps", "resource_runs", "shared_parents", "tolerated_fields", "unmanaged_rules"),
    *("reporting_fields", "examined_providers", "independent_types", "output_clashes"),
    "cache_progress",
)

VIEWS: Final = """
    select
        view.relname as name,
        split_part(coalesce(obj_description(view.oid, 'pg_class'), ''), E'\\n\\n', 1) as summary,
        json_agg(json_build_object(
            'name', field.attname, 'type', format_type(field.atttypid, null),
            'comment', col_description(view.oid, field.attnum)
        ) order by field.attnum) as columns
    from pg_class as view
    join pg_attribute as field on field.attrelid = view.oid and field.attnum > 0
    where view.relnamespace = 'kl'::regnamespace and view.relkind = 'v'
    group by view.oid, view.relname
    order by view.relname
"""


def group_views(rows: Sequence[Any]) -> dict[str, list[Any]]:
    """Return the rows of VIEWS under their headings, the most useful ones first."""
    views = {row.name: row for row in rows}
    listed = {*ANALYST_VIEWS, *_OPERATIONAL}
    groups = {
        "Views for analysts": ANALYST_VIEWS,
        "Specialized views": [name for name in views if name not in listed],
        "Operational views": _OPERATIONAL,
    }
    return {
        heading: [views[name] for name in names if name in views]
        for heading, names in groups.items()
    }
