"""`kl check`: judge the stored states, or plans in JSON from any tool.

- run.py is the entry point.
- given_plans.py finds the state of each plan, and compares the two.
- other_states.py finds the objects of other states that the plans would harm.
"""
