"""What Python knows of the SQL without a database. `make docs` writes generated.py."""
