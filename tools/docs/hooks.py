"""MkDocs hooks that build the website from Markdown files written to be read in the repository.

They add the pages that live outside docs/, take the navigation from docs/README.md, turn links to
source files into their paths, and show the variants of an example as tabs.
"""

import json
import posixpath
import re
import textwrap
from pathlib import Path
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
OUTSIDE = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md", "deploy/*/README.md"]

# Search skips the changelog, and the pages that only link to other pages.
UNSEARCHED = ["CHANGELOG.md", "docs/README.md", "docs/reference/edge-cases.md"]

# Search ranks a page by the part of the manual that it is in; 1 is the default.
BOOSTS = {"start": 1.2, "guides": 1.2, "reference": 0.6, "internals": 0.3, "adr": 0.3, "bench": 0.3}
BOOSTS |= {"project": 0.4, "PERFORMANCE.md": 0.6, "RELIABILITY.md": 0.4}

INTRODUCTION_BONUS = 2.2  # about what the theme multiplies the score of an introduction by
PAGE_TITLE_BOOST = 0.7  # a section's own text has 1, and its heading 2

LANGUAGES = {
    "sh": "CLI",
    "go": "Go",
    "python": "Python",
    "ts": "TypeScript",
    "js": "JavaScript",
    "php": "PHP",
    "ruby": "Ruby",
}

CODE = r"^```(\w*)\n((?:(?!```).*\n)*)```\n"
COMMENT = re.compile(r"^<!--.*-->\n", re.M)
CODE_RUN = re.compile(rf"{CODE}(?:\n{CODE})*", re.M)
CODE_OR_LINK = re.compile(rf"{CODE}|`[^`\n]*`|\]\((?P<path>[^)#: ]+)(?P<anchor>#[^)]*)?\)", re.M)
SOURCE_LINK = re.compile(r"\[([^][]+)\]\(checkout:([^)]+)\)")


def site_path(source: str) -> str:
    """Returns where a file of the repository is in the site."""
    return source.removeprefix("docs/") if source.startswith("docs/") else f"project/{source}"


def source_path(page: Page) -> str:
    """Returns where a page of the site is in the repository."""
    uri = page.file.src_uri
    return uri.removeprefix("project/") if uri.startswith("project/") else f"docs/{uri}"


def outside_pages() -> list[str]:
    """Returns the pages of the site that are not under docs/."""
    return [p.relative_to(ROOT).as_posix() for pattern in OUTSIDE for p in ROOT.glob(pattern)]


def on_config(config: MkDocsConfig) -> None:
    """Builds the navigation: a section for each heading of the index, a page for each list item."""
    nav: list[dict[str, Any]] = [{"Home": "README.md"}]
    pages: list[dict[str, str]] = []
    for line in (ROOT / "docs/README.md").read_text(encoding="utf-8").splitlines():
        if line.startswith("## "):
            pages = []
            nav.append({line.removeprefix("## "): pages})
        elif item := re.match(r"- \[(.+?)\]\((.+?)\)", line):
            pages.append({item[1]: site_path(posixpath.normpath(f"docs/{item[2]}"))})
    config.nav = nav


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Adds the pages that are not under docs/."""
    for source in outside_pages():
        files.append(File.generated(config, site_path(source), abs_src_path=str(ROOT / source)))
    return files


def on_page_markdown(markdown: str, page: Page, **_: Any) -> str:
    """Adapts a page to the site."""
    part = page.file.src_uri.split("/")[0]
    source = source_path(page)
    unsearched = source in UNSEARCHED
    page.meta["search"] = {"exclude": True} if unsearched else {"boost": BOOSTS.get(part, 1)}
    markdown = CODE_OR_LINK.sub(lambda found: relink(found, source), COMMENT.sub("", markdown))
    markdown = SOURCE_LINK.sub(name_source, markdown)
    return CODE_RUN.sub(tabs, markdown) if part == "guides" else markdown


def on_post_build(config: MkDocsConfig) -> None:
    """Makes search find the section that has the answer.

    The theme would rank a page's introduction above it. Each section also gets the title of its
    page as a field, so that "overlapping cron" finds "Overlapping runs" on the page about cron.
    """
    path = Path(config.site_dir, "search", "search_index.json")
    index = json.loads(path.read_text(encoding="utf-8"))
    index["config"]["fields"]["page"] = {"boost": PAGE_TITLE_BOOST}
    titles = {entry["location"]: entry["title"] for entry in index["docs"]}
    for entry in index["docs"]:
        page, _, anchor = entry["location"].partition("#")
        if anchor:
            entry["page"] = titles[page]
        else:
            entry["boost"] /= INTRODUCTION_BONUS
    path.write_text(json.dumps(index, separators=(",", ":")), encoding="utf-8")


def relink(found: re.Match[str], source: str) -> str:
    """Points a link at a page of the site, or else marks it as a path in the checkout.

    A link to a missing file stays a link within the site, which MkDocs reports as broken.
    """
    if not found["path"]:
        return found[0]
    target = posixpath.normpath(posixpath.join(posixpath.dirname(source), found["path"]))
    anchor = found["anchor"] or ""
    if target.startswith("docs/") and (ROOT / target / "README.md").is_file():
        target += "/README.md"
    in_site = target in outside_pages() or target.startswith("docs/") and (ROOT / target).is_file()
    if not in_site and (ROOT / target).exists():
        return f"](checkout:{target})"
    here = posixpath.dirname(site_path(source)) or "."
    return f"]({posixpath.relpath(site_path(target), here)}{anchor})"


def name_source(link: re.Match[str]) -> str:
    """Replaces a link to a source file with its path, because the repository has no public URL."""
    text, path = link.groups()
    return f"`{path}`" if path.endswith(text.strip("`")) else f"{text} (`{path}`)"


def tabs(run: re.Match[str]) -> str:
    """Turns adjacent code blocks into tabs, if each is in a different language."""
    blocks = list(re.finditer(CODE, run[0], re.M))
    labels = ["HTTP" if b[1] == "sh" and "curl " in b[2] else LANGUAGES.get(b[1]) for b in blocks]
    if len(blocks) < 2 or None in labels or len(set(labels)) < len(labels):
        return run[0]
    return "\n".join(
        f'=== "{label}"\n\n{textwrap.indent(block[0], "    ")}'
        for label, block in zip(labels, blocks, strict=True)
    )
