"""The strategy of `-f` and `-target`: only what the user named may change."""
