"""Random configurations of terraform_data in modules, and edits to them as people make them."""

import json
import random
from collections.abc import Iterator
from pathlib import Path

from tests.support.modules.blocks import REPEATS, STYLES, Block, Module, Use, braces

_ELSEWHERE = {
    "version": 4,
    "terraform_version": "1.11.4",
    "serial": 1,
    "lineage": "elsewhere",
    "outputs": {"word": {"value": "far", "type": "string"}},
    "resources": [],
}
_LETTERS = "aaaö名"
_ANYWHERE = ("5e9", 'templatefile("a.txt", {})', "abspath(path.module)")
_IN_THE_ROOT = (
    "local.once",
    "local.twice",
    'file(format("%s/b.tpl", var.beside))',
    'fileset(var.beside, "many/*.yaml")',
)
_REPEATED_KEYS = '{"locals": {"once": 1}, "locals": {"twice": "${local.once + 1}"}}'


class Configuration:
    """Modules whose blocks use each other at random. The same seed gives the same files."""

    def __init__(self, seed: int, *, opentofu: bool = False, sparse: bool = False) -> None:
        """Make a configuration. With `opentofu`, it may use what only OpenTofu's language has.

        With `sparse`, it has few references, so that a block that is wrongly left out is not also a
        dependency.
        """
        self._random = random.Random(seed)
        self._opentofu = opentofu
        self._secrets = self._chance(0.3)
        # Terraform passes the built-in provider only if both modules require it, or neither does.
        self._requires_providers = opentofu or self._chance(0.8)
        self._modules: list[Module] = []
        self._most_uses = 1 if sparse else 3
        # Written outside the root module, or loaded by Terraform itself.
        self._texts_beside = dict.fromkeys(("a.txt", "b.tpl", "many/1.yaml"), "first")
        self._values: dict[str, str] = {}
        self._far = "far"
        for number in range(self._random.randint(1, 3)):
            calls = self._random.choice([0, 1]) if self._modules else 0
            size = self._random.randint(2, 4)
            self._modules.append(self._module(f"modules/x{number}", size, calls))
        self._root = self._module(".", self._random.randint(6, 12), self._random.randint(2, 4))

    def files(self) -> list[str]:
        """Return the files of the root folder that declare more than variables and locals."""
        found = {block.file for block in self._root.of("resource", "data", "module", "output")}
        return [self._file_name(number) for number in sorted(found)]

    def write(self, folder: Path) -> None:
        """Write the files, and what `init` would write about the modules. Keep backend.tf."""
        beside = f"../{folder.name}-beside"
        values = self._values | {"beside": beside}
        files = {f"{beside}/{name}": text for name, text in self._texts_beside.items()} | {
            "a.txt": self._texts_beside["a.txt"],
            "elsewhere.json": json.dumps(_ELSEWHERE).replace("far", self._far),
            "terraform.tfvars": "".join(f'{name} = "{text}"\n' for name, text in values.items()),
            "repeated.tf.json": _REPEATED_KEYS,
        }
        for name, text in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text, encoding="utf-8")
        for module in [*self._modules, self._root]:
            place = folder / module.folder
            place.mkdir(parents=True, exist_ok=True)
            for path in [*place.glob("*.tf"), *place.glob("*.tofu")]:
                if path.name != "backend.tf":
                    path.unlink()
            for name, text in self._texts(module).items():
                (place / name).write_text(text, encoding="utf-8")
        installed = [{"Key": "", "Source": "", "Dir": "."}, *_installed(self._root, "")]
        manifest = folder / ".terraform" / "modules" / "modules.json"
        manifest.parent.mkdir(parents=True, exist_ok=True)
        manifest.write_text(json.dumps({"Modules": installed}), encoding="utf-8")

    def edit(self) -> list[str]:
        """Make some edits, and return what they were."""
        return [self._edit() for _ in range(self._random.randint(1, 4))]

    # How it is made

    def _module(self, folder: str, resources: int, calls: int) -> Module:
        pick = self._random.choice
        module = Module(folder)
        self._declare_providers(module)
        for number in range(self._random.randint(1, 3)):
            secret = self._secrets and self._chance(0.5)
            module.blocks.append(
                Block("variable", f"{pick(_LETTERS)}{number}", self._word(), secret=secret)
            )
        kinds = ["resource"] * resources + ["module"] * calls
        kinds += ["local"] * self._random.randint(0, 3) + ["data"] * pick([0, 0, 1])
        self._random.shuffle(kinds)
        for number, kind in enumerate(kinds):
            module.blocks.append(self._block(module, kind, f"{kind[0]}{pick(_LETTERS)}{number}"))
        pool = module.of("resource", "module", "local", "data")
        for number in range(self._random.randint(1, 4)):
            uses = [self._use(pick(pool)) for _ in range(self._random.randint(1, 2))]
            output = Block("output", f"o{number}", self._word(), uses, secret=self._secrets)
            output.file = self._random.randrange(4)
            module.blocks.append(output)
        return module

    def _declare_providers(self, module: Module) -> None:
        module.requires_provider = self._requires_providers
        if module.requires_provider:
            module.local_name = self._random.choice(["terraform", "terraform", "tf", "built-in"])
        is_root = module.folder == "."
        for alias in ("", "east", "west"):
            if self._chance(0.7 if is_root else 0.3) or (is_root and alias == "east"):
                module.aliases.append(alias)
                # In a child module, an empty block is the old form of `configuration_aliases`.
                if (is_root and alias) or not module.requires_provider or self._chance(0.5):
                    module.provider_blocks.append(alias)

    def _choose_providers(self, module: Module, block: Block) -> None:
        if block.module is None:
            block.provider = self._any_provider(module) if self._chance(0.5) else ""
            return
        # A module that only inherits its provider has no configuration to pass on.
        if block.module.aliases and not module.aliases:
            module.aliases.append("")
        for alias in dict.fromkeys(["", *block.module.aliases]):
            # Without an entry, an empty block is a configuration of the child module itself.
            is_own = alias in block.module.provider_blocks and self._chance(0.15)
            is_wanted = alias in block.module.aliases or self._chance(0.3)
            if module.aliases and is_wanted and not is_own:
                block.providers[alias] = module.provider(self._random.choice(module.aliases))

    def _any_provider(self, module: Module) -> str:
        return module.provider(self._random.choice(["", *module.aliases]))

    def _block(self, module: Module, kind: str, name: str) -> Block:
        block = Block(kind, name, self._word(), self._uses(module, 3))
        block.file, block.style = self._random.randrange(4), self._random.randrange(STYLES)
        others = module.of("resource", "module", "data")
        if kind != "local" and others and self._chance(0.15):
            block.depends_on = self._random.sample(
                others, self._random.randint(1, min(2, len(others)))
            )
        if kind in ("resource", "module"):
            block.repeat = self._random.choice(["single"] * 3 + ["one", "two", "few", "more"])
        if kind == "module":
            block.module = self._random.choice(self._modules)
            block.source = ("./" if module.folder == "." else "../../") + block.module.folder
            variables = block.module.of("variable")
            block.arguments = {each.name: self._uses(module, 2) for each in variables}
        if kind == "resource":
            self._add_conditions(module, block)
        if kind != "local":
            self._choose_providers(module, block)
        if self._opentofu and kind in ("resource", "module"):
            self._add_opentofu(module, block)
        return block

    def _add_conditions(self, module: Module, block: Block) -> None:
        if self._chance(0.25):
            block.arguments["triggers_replace"] = self._uses(module, 1)
        if self._chance(0.1):
            block.arguments["precondition"] = [self._use(self._random.choice(module.blocks))]
        if self._chance(0.12):
            block.lifecycle.append("create_before_destroy = true")
        if self._chance(0.05):
            block.lifecycle.append("ignore_changes = [input]")
        others = [each for each in module.of("resource") if each.repeat not in ("on", "off")]
        if others and self._chance(0.08):
            block.replaced_with = self._random.choice(others)

    def _add_opentofu(self, module: Module, block: Block) -> None:
        if block.repeat == "single" and self._chance(0.3):
            block.repeat = self._random.choice(["on", "on", "off"])
        if module.folder == "." and self._chance(0.4):
            by_key = ["each.key"] if block.repeat in ("few", "more") else []
            key = self._random.choice(['"a"', '"b"', "local.home", *by_key])
            if block.module:
                block.providers[""] = module.provider(f"by[{key}]")
            else:
                block.provider = module.provider(f"by[{key}]")
        if module.folder == "." and block.module and self._chance(0.5):
            block.source = block.source.replace("modules", "${local.modules}")

    def _uses(self, module: Module, most: int) -> list[Use]:
        pool = module.of("variable", "local", "data", "resource", "module")
        count = self._random.randint(0, min(most, self._most_uses))
        uses = [self._use(self._random.choice(pool)) for _ in range(count)]
        if self._chance(0.12):
            texts = _ANYWHERE + (_IN_THE_ROOT if module.folder == "." else ())
            uses.append(Use(Block("local", "none", ""), self._random.choice(texts)))
        return uses

    def _use(self, block: Block) -> Use:
        pick = self._random.choice
        if block.kind in ("variable", "local"):
            return Use(block, "$")
        if block.kind == "data":
            return Use(block, "$.outputs.word")
        attributes = ["id", "output", "output", "input"]
        expressions = REPEATS[block.repeat].uses
        if block.module:
            attributes = [output.name for output in block.module.of("output")]
            expressions += ("$",)
        return Use(block, pick(expressions).replace("@", pick(attributes)))

    def _word(self) -> str:
        return f"w{self._random.randrange(10**6)}"

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    # How it is written

    def _file_name(self, number: int) -> str:
        return f"f{number}.tofu" if self._opentofu and number in (1, 2) else f"f{number}.tf"

    def _texts(self, module: Module) -> dict[str, str]:
        texts: dict[str, str] = {}
        for block in module.blocks:
            name = self._file_name(block.file)
            texts[name] = texts.get(name, "") + block.text()
        texts["versions.tf"] = braces("terraform", 'required_version = ">= 1.5"')
        if providers := module.providers_text():
            texts["providers.tf"] = providers
        if module.folder == ".":
            texts["versions.tf"] += 'variable "beside" {}\n'
        for block in module.of("resource")[:1]:
            test = braces("assert", f"condition = can({block.address})", 'error_message = "No."')
            texts[self._file_name(block.file)] += braces('check "first"', test)
        if module.statements:
            texts["statements.tf"] = "".join(module.statements)
        if self._opentofu:
            by_key = _PROVIDERS % module.local_name if module.folder == "." else ""
            texts["opentofu.tf"] = _OPENTOFU + by_key
            texts |= {f"f{n}.tf": _HIDDEN for n in (1, 2) if f"f{n}.tofu" in texts}
        return texts

    # How people edit it

    def _edit(self) -> str:
        edits = {
            self._change_word: 10,
            self._change_repeat: 4,
            self._use_less: 3,
            self._drop_triggers: 2,
            self._add: 2,
            self._rename: 3,
            self._remove: 4,
            self._change_input: 4,
            self._change_provider: 4,
            self._import: 1,
        }
        while True:
            module = self._random.choice([self._root, self._root, *self._modules])
            block = self._random.choice(module.blocks)
            [edit] = self._random.choices(list(edits), list(edits.values()))
            before = f"{module.folder} {block.address}"
            if edit(module, block):
                return f"{edit.__name__} {before}"

    def _change_word(self, _: Module, block: Block) -> bool:
        block.word = self._word()
        return True

    def _change_input(self, _module: Module, _block: Block) -> bool:
        name = self._random.choice([*self._texts_beside, "many/2.yaml", "variable", "remote"])
        if name == "variable":
            self._values[self._random.choice(self._root.of("variable")).name] = self._word()
        elif name == "remote":
            self._far = self._word()
        else:
            self._texts_beside[name] = self._word()
        return True

    def _change_provider(self, module: Module, block: Block) -> bool:
        before = (block.provider, dict(block.providers))
        if block.providers:
            alias = self._random.choice(list(block.providers))
            block.providers[alias] = module.provider(self._random.choice(module.aliases))
        elif block.kind in ("resource", "data"):
            block.provider = self._any_provider(module)
        return (block.provider, block.providers) != before

    def _import(self, module: Module, block: Block) -> bool:
        if module is not self._root:
            return False
        self._add(module, block)
        module.blocks[-1].is_imported = True
        return True

    def _change_repeat(self, _: Module, block: Block) -> bool:
        if block.kind != "resource" or block.repeat == "single":
            return False
        block.repeat = REPEATS[block.repeat].edited
        return True

    def _use_less(self, _: Module, block: Block) -> bool:
        return bool(block.uses and block.uses.pop())

    def _drop_triggers(self, _: Module, block: Block) -> bool:
        return bool(block.arguments.pop("triggers_replace", None))

    def _add(self, module: Module, _: Block) -> bool:
        added = Block("resource", f"new_{self._word()}", self._word(), self._uses(module, 1))
        added.file = self._random.randrange(4)
        module.blocks.append(added)
        return True

    def _rename(self, module: Module, block: Block) -> bool:
        if block.kind not in ("resource", "module") or block.owns_provider():
            return False
        before = block.address
        block.name += "m"
        module.statements.append(braces("moved", f"from = {before}", f"to = {block.address}"))
        return True

    def _remove(self, module: Module, block: Block) -> bool:
        needed = {each for other in module.blocks for each in other.needs()}
        if block.kind not in ("resource", "module") or block in needed:
            return False
        if block.owns_provider():  # Terraform needs that provider block to destroy the objects
            return False
        module.blocks.remove(block)
        if self._chance(0.4):
            if self._chance(0.5):
                self._rename(module, block)
            forget = braces("lifecycle", "destroy = false")
            module.statements.append(braces("removed", f"from = {block.address}", forget))
        return True


def _installed(module: Module, key: str) -> Iterator[dict[str, str]]:
    """Yield what `init` records about the modules below one."""
    for call in module.of("module"):
        assert call.module
        below = f"{key}{call.name}"
        source = call.source.replace("${local.modules}", "modules")
        yield {"Key": below, "Source": source, "Dir": call.module.folder}
        yield from _installed(call.module, f"{below}.")


# What only OpenTofu has: a file that hides another one, and providers by key.
_OPENTOFU = """
locals {
  on  = true
  off = false
}
"""
_PROVIDERS = """
locals {
  keys    = toset(["a", "b", "k0", "k1", "k.2"])
  home    = "a"
  modules = "modules"
}
provider "%s" {
  alias    = "by"
  for_each = local.keys
}
"""
_HIDDEN = """
module "hidden" { source = "./nowhere" }
resource "terraform_data" "hidden" { input = local.nothing }
"""
