"""Run the queries of users.

`query` runs one within limits, and `query_file` holds a large result. `user_sql` prepares the
statement, and explains its errors and gaps.
"""
