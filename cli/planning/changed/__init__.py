"""The strategy of `-changed`: plan the units without a receipt, and what their changes affect."""
