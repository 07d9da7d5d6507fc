"""The Click commands of kl: parse, call, render."""
