"""`-recursive`: plan, apply or refresh all root modules below a directory.

Start with running/decisions.py, which follows one root module from its discovery to its result.

A *root* is a root module with one state; a directory with several states has several roots. A
*reader* is a root that reads outputs with a `terraform_remote_state` block, and the *writer*, or
*upstream* root, is the root whose state has them. A *run* is one command for all selected roots.

- A *preview* is a reader's plan on the planned outputs of its writers. It is never applied.
- A root is *incomplete* if its apply may do more than its plan shows.
- A *lookup* is a data source that finds objects through a provider, such as `aws_subnets`.
- The *review file*, which -out writes, lists the changes that an apply may make. It is not a saved
  plan: the apply plans each root again, and compares that plan with the file.

run.py is the entry point of a plan or an apply. The subpackages are its steps:

    discovering/    finds the roots and their states, and orders them
    skipping/       proves without Terraform that a root is unchanged
    running/        decides for each root, and calls the ordinary planner in a child process
    reviewing/      has the previews, the review file, the checks across roots, and the report

All steps share root.py, a root as its files describe it, and outcome.py, the result of a root.
"""
