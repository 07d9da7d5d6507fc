"""A stub of kl, for the many situations that only the workflows' own scripts decide.

The plan, its summary and its review are the text of main.tf. A plan fails if that text has the word
"broken". An apply stores the text of its review.
It checks nothing, so unlike the real kl, it hides no mistake of a workflow.
"""

import shlex

_SCRIPT = """
echo "kl $*" >&2
case "$*" in
  *-list*) echo '[{"name": "a b:prod", "directory": "a b"}, {"name": "c", "directory": "c"}]' ;;
  apply*)
    eval "$BEFORE_APPLY"
    for review; do :; done
    jq -j .text "$review" >"$APPLIED" ;;
  plan*)
    status=0
    while [ $# -gt 0 ]; do
      case $1 in
        -summary) { printf %s "$SUMMARY_PREFIX"; cat main.tf; } >"$2" ;;
        -out) jq --raw-input --slurp '{roots: [], text: .}' main.tf >"$2" ;;
        -detailed-exitcode) cmp -s main.tf "$APPLIED" || status=2 ;;
      esac
      shift
    done
    if grep -q broken main.tf; then exit 1; fi
    exit $status ;;
esac
"""


def install(repository):
    """Give a repository the stub, and a first commit that is applied."""
    applied = repository.stubs / "applied"
    applied.write_text("initial")
    repository.variables["APPLIED"] = str(applied)
    repository.stub("kl", _SCRIPT)
    repository.commit("initial")


def before_apply(repository, script):
    """Let each apply begin with a script, which may end it."""
    repository.variables["BEFORE_APPLY"] = script


def applied(repository):
    """Return the text of the review that was applied last."""
    return (repository.stubs / "applied").read_text()


def arguments(run, command):
    """Return the arguments of the only call of a command in a run."""
    (line,) = (line for line in run.log.splitlines() if line.startswith(f"kl {command} "))
    return set(shlex.split(line))
