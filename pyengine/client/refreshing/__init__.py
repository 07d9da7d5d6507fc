"""Refresh one state or many, and tell a webhook what is new.

pyengine/refresh reads the objects of one state. This package adds its root module and the job.

    one_state.py     refreshes one state, and chooses whether a root module helps
    one_root.py      refreshes one state with the configuration of its root module
    drift_inputs.py  what that configuration says about drift
    configured/      plans parts of it, for provider settings and for drifted blocks
    sorting.py       plans the blocks that have findings, to tell changed from tolerated
    checkout.py      records its provider versions, module calls and the outputs that it reads
    every_state.py   -all: every state, with the stored provider configurations
    every_root.py    -recursive: every root module below a directory
    root_jobs.py     runs each of those in a process of its own
    mirrored.py      finds the mirrored states of root modules that still have their old backend
    summary.py       the result of one state, and the way to its server
    job.py           ends a refresh of any mode, also after an error
    failures.py      records failures, and finds the new ones
    coverage.py      words which states are covered, also for kl drift
    news.py          the findings that no webhook was told of
    news_lines.py    their lines, worst news first
    unmanaged.py     reports what -unmanaged has listed, and what it has not
    unmanaged_news.py  the lines about the unmanaged objects that no webhook was told of
    message.py       the text for the webhook

provider_check.py starts the providers of a state without reading anything.
"""
