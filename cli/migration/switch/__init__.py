"""kl migrate switch: point a repository's backends and readers at the imported states.

`repository` plans the switch. `backends` and `readers` decide what can be rewritten, `imports`
finds the state that was at an old location, and `files` edits the text.
"""
