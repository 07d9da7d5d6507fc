"""Find the root modules of a repository, their states, and their order. No Terraform runs here.

- discovery.py finds the roots in the files.
- servers.py chooses each root's credentials, and queries many states in one request.
- selection.py matches -only and -exclude.
- repository.py combines those: the selected roots, each with its state.
- order.py puts each root after the roots whose outputs it reads.
- readers.py finds all readers of one root, for -destroy.
- mirrored.py and hosted.py find the states of a root that still has its old backend, for a refresh.
"""
