"""MkDocs hooks: the navigation comes from the tables of pages in docs/README.md."""

import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files

ROOT = Path(__file__).parents[2]
_SHARED = ("icon.svg", "text.woff2", "mono-400.woff2", "mono-600.woff2")
_LICENCES = ("text.LICENSE", "mono.LICENSE")


def on_config(config: MkDocsConfig) -> None:
    """Make a section of the navigation from each heading of the start page."""
    start_page = (ROOT / "docs" / "README.md").read_text(encoding="utf-8")
    _introduction, *sections = start_page.split("\n## ")
    config.nav = [{"Home": "README.md"}]
    for section in sections:
        heading, *lines = section.splitlines()
        config.nav.append({heading: _topics(lines)})


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Add the web UI's icon and fonts to the site."""
    for name in _SHARED + _LICENCES:
        path = ROOT / "server" / "web" / "static" / name
        files.append(File.generated(config, name, abs_src_path=str(path)))


def on_page_markdown(markdown: str, **_: object) -> str:
    """Turn the links that leave docs/ into plain text."""
    return re.sub(r"\[([^\[\]]+)\]\(\.\./\.\./[^)]+\)", r"\1", markdown)


def _topics(lines: list[str]) -> list[dict[str, list[str]]]:
    """Return the topic and the pages of each table row. MkDocs titles a page by its heading."""
    topics = []
    for line in lines:
        pages = re.findall(r"\]\(([\w/-]+\.md)", line)
        if line.startswith("|") and pages:
            topic = line.split("|")[1].strip()
            topics.append({topic: pages})
    return topics
