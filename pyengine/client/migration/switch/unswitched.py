"""Why `kl migrate switch` leaves a root module or a remote state block on its old backend.

A check raises CannotSwitchError. That does not end the command: the error becomes an
UnswitchedBlock in the report, and other blocks still switch. The report ends with the next step for
each Cause.
"""

from enum import StrEnum
from typing import Final

from msgspec import Struct


class Cause(StrEnum):
    """The kinds of reasons. -json prints these values, so they must not change."""

    NOT_IMPORTED = "not imported"
    # The last import found the state locked or gone, or did not update it.
    OUTDATED = "import may be outdated"
    NO_KEY = "key unknown"
    AMBIGUOUS = "state ambiguous"
    SHARED_WORKSPACE = "workspace ambiguous"
    FOREIGN_STATE = "state of another configuration"
    # An import that no directory uses looks like another environment of the root module.
    SIMILAR_IMPORT = "similar import"
    UNREADABLE = "backend file unreadable"
    # An environment's name does not give one clear value to each placeholder, such as {env}.
    NAME = "name not split"
    # The [[root]] tables that served the refreshes of a mirror are still there.
    MIRROR_TABLES = "tables of a mirror"
    GENERATED = "generated file"
    TERRAGRUNT = "Terragrunt"
    WORKSPACE = "terraform.workspace"
    UPSTREAM = "upstream not switched"
    # The block is outside the directory being switched, for example in another repository.
    ELSEWHERE = "in another place"
    UNKNOWN_VALUE = "value unknown"
    UNSUPPORTED = "not supported"


NEXT_STEPS: Final = {
    Cause.NOT_IMPORTED: "run kl migrate from for each bucket, then switch again",
    Cause.OUTDATED: "remove the cause that is named above, run kl migrate from, then switch again",
    Cause.NO_KEY: "pass the pipeline's key, as in -backend-config 'key={dir}/{env}.tfstate'",
    Cause.AMBIGUOUS: "switch each directory with its pipeline's -backend-config, or by hand",
    Cause.SHARED_WORKSPACE: "give each workspace a NAME.tfvars or a [[root]] in one directory",
    Cause.FOREIGN_STATE: "check the key; if it is right, apply on the old backend and import again",
    Cause.SIMILAR_IMPORT: (
        "describe all environments, as in -backend-config 'bucket=acme-{env}'; if the import is"
        " none of them, run kl delete, or declare the root module's addresses in .kl.toml"
    ),
    Cause.UNREADABLE: "correct, rename or remove the file that is named above, then switch again",
    Cause.NAME: "pass a -name for each form, or list a part's values: -name '{app}-{env:dev|prod}'",
    Cause.MIRROR_TABLES: "remove those tables, then switch again, with their -var and -var-file",
    Cause.GENERATED: "add -edit-generated, and make the same change in the generator",
    Cause.TERRAGRUNT: "change their remote_state blocks by hand; see docs/start/terragrunt.md",
    Cause.WORKSPACE: "resolve the use or the download that is named above, then switch again",
    Cause.UPSTREAM: "switch the root modules that they read, then switch again",
    Cause.ELSEWHERE: "run kl migrate switch there, and apply",
    Cause.UNKNOWN_VALUE: "set their variables as TF_VAR_NAME or in .kl.toml, then switch again",
    Cause.UNSUPPORTED: "switch by hand; see docs/move-in/switching.md",
}


class CannotSwitchError(Exception):
    """A block cannot be rewritten safely. The message says why."""

    def __init__(self, reason: str, cause: Cause = Cause.UNSUPPORTED) -> None:
        super().__init__(reason)
        self.cause = cause


class UnswitchedBlock(Struct):
    """A block that stays on the old backend. -json prints these fields in the list `left`."""

    # Where the block is: a directory, a file, or a file or a state with the block's address.
    place: str
    reason: str
    # The block may use the old copy of a switched state, which makes the exit status 1.
    is_stale: bool
    cause: Cause
    # True for a terraform_remote_state block, and false for a root module's backend.
    is_reader: bool
