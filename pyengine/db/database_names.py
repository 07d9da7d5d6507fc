"""Name one of several databases in messages and metrics."""

from psycopg.conninfo import conninfo_to_dict


def database_name(conninfo: str) -> str:
    """Return "HOST/DATABASE", without a role or password."""
    address = conninfo_to_dict(conninfo)
    return f"{address.get('host', '')}/{address.get('dbname', '')}"
