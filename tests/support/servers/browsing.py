"""Somebody with a browser."""

import shutil
from dataclasses import dataclass, field
from pathlib import Path

import axe_playwright_python
from playwright.sync_api import Browser, Error, Page, Playwright

from tests.support.servers.service import Server

_AXE = (Path(axe_playwright_python.__file__).parent / "axe.min.js").read_text(encoding="utf-8")
# The rule for contrast takes longer than all others together.
_RUN_AXE = """async (contrast) => {
    const rules = contrast
        ? {runOnly: {type: "rule", values: ["color-contrast"]}}
        : {rules: {"color-contrast": {enabled: false}}}
    const found = await axe.run(document, {resultTypes: ["violations"], ...rules})
    return found.violations.map((v) => `${v.id}: ${v.nodes[0].html}`)
}"""


def chromium() -> str | None:
    """Return the path of the browser, if it is installed."""
    return shutil.which("chromium")


def launch(playwright: Playwright, *options: str) -> Browser:
    """Start the browser without a window."""
    arguments = [
        "--disable-gpu",  # software rendering is faster than an emulated GPU
        "--disable-auto-reload",  # an error page would reload itself, and abort a test's navigation
        *options,
    ]
    try:
        return playwright.chromium.launch(executable_path=chromium(), args=arguments)
    except Error:
        # Chromium can crash while it starts. It has loaded no page yet, so a retry hides no fault.
        return playwright.chromium.launch(executable_path=chromium(), args=arguments)


@dataclass
class Visitor:
    """Somebody who looks at pages. `complaints` are errors and violations of the content policy."""

    server: Server
    page: Page
    complaints: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        """Listen to what the browser complains about."""
        complain = self.complaints.append
        self.page.on("console", lambda m: complain(m.text) if m.type == "error" else None)
        self.page.on("pageerror", lambda error: complain(str(error)))

    def open(self, path: str) -> None:
        """Open a page of the server."""
        self.page.goto(self.server.url + path)

    def find_barriers(self, *, contrast: bool = False) -> list[str]:
        """Return what axe-core finds: only too little contrast, or everything else."""
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate(_AXE)
        found: list[str] = self.page.evaluate(_RUN_AXE, contrast)
        return found
