"""Find the root modules of a repository, their states, and their order."""
