"""The code blocks of the documentation.

| block | is |
|---|---|
| `sh` | commands that must succeed |
| no language, begins with `$ ` | commands and what they print; `...` stands for any lines |
| `sql`, `json` that begins with `POST ` | statements, a request; the next block can be the answer |
| with `title="NAME"` | a file |
| any other language, such as `text` | something to read |

`<!-- not run: REASON -->` above a block leaves it out.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[3]
PAGES: Final = {
    path.relative_to(ROOT).as_posix(): path
    for path in (ROOT / "README.md", ROOT / "CONTRIBUTING.md", *sorted(ROOT.glob("docs/**/*.md")))
}
_PART: Final = re.compile(
    r"^#+ (?P<heading>.+)$"
    r"|(?:^<!-- not run: (?P<reason>.+) -->\n)?"
    r"^```(?P<language>\w*)(?: title=\"(?P<file>.+)\")?\n(?P<text>[\s\S]*?)^```$"
    r"(?:\n```(?:json)?\n(?!\$ |POST )(?P<answer>[\s\S]*?)^```$)?",
    re.MULTILINE,
)


@dataclass(frozen=True)
class Block:
    """A block of code. `section` is the anchor of the heading above it."""

    section: str
    kind: str
    text: str
    answer: str | None
    file: str | None


def blocks(page: Path) -> Iterator[Block]:
    """Yield the blocks of a page."""
    section = ""
    for part in _PART.finditer(page.read_text(encoding="utf-8")):
        if part["heading"]:
            section = anchor(part["heading"])
        else:
            yield Block(section, _kind(part), part["text"], part["answer"], part["file"])


def _kind(part: re.Match[str]) -> str:
    if part["reason"]:
        return "left out"
    if part["file"]:
        return "file"
    if part["text"].startswith("$ ") and not part["language"]:
        return "transcript"
    if part["text"].startswith("POST ") and part["language"] == "json":
        return "request"
    if part["language"] in ("sh", "sql"):
        return part["language"]
    return "text" if part["language"] else "unknown"


def anchor(heading: str) -> str:
    """Return the anchor of a heading, as GitHub and the site make it."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
