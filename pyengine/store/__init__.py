"""Read and write states, in whichever database has them.

`states` writes and reads whole documents, `engine` runs the requests of the state engine protocol,
and `calls` calls any other function of the schema kl by name. `places` finds a state's database,
and `origin` describes where an imported version came from.
"""
