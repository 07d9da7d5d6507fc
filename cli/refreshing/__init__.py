"""Refresh many states for a scheduled job, and tell a webhook what is new.

pyengine/refresh refreshes one state, and cli/roots/module_refresh.py adds its root module.

    every_state.py   -all: every state, with the stored provider configurations
    every_root.py    -recursive: every root module below a directory
    mirrored.py      finds the mirrored states of root modules that still have their old backend
    summary.py       the result of one state, and the way to its server
    job.py           ends a refresh of any mode, also after an error
    failures.py      records failures, and finds the new ones
    coverage.py      words which states are covered, also for kl drift
    message.py       the text for the webhook
"""
