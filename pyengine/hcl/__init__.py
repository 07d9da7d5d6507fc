"""The little of HCL that every command needs. client/configuration reads whole configurations.

Only `literals` loads the parser, so that a command which needs none starts quickly.
"""
