"""Turns the manual into a site without changing its Markdown.

Files of the repository that the manual links to, such as the changelog and the samples in deploy, become pages under
`repository/`. The navigation and llms.txt follow the tables of docs/README.md.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
# Code matches too, so that what only looks like a link in it is skipped.
LINK = re.compile(r"(?ms)^ *```.*?^ *```|\]\((?P<path>[^)#:]+)(?=[)#])")
INDEX_ROW = re.compile(r"(?m)^\| \[([^]]+)\]\(([^)#]+\.md)\) \| ([^|]+) \|$")


def sections() -> dict[str, list[tuple[str, str, str]]]:
    """The title, path and summary of each page, by the heading of its table in the index."""
    parts = re.split(r"(?m)^#+ (.*)", (ROOT / "docs/README.md").read_text())
    return {heading: rows for heading, text in zip(parts[1::2], parts[2::2]) if (rows := INDEX_ROW.findall(text))}


def address(path: str) -> str:
    """Where a path of the repository is in the site."""
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    # MkDocs leaves out hidden folders.
    page = "repository/" + path.removeprefix(".")
    return page if path.endswith((".md", ".png")) else page + ".md"


def resolve(link: str, source: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(source), link))


def markdown_of(path: str) -> str:
    file = ROOT / path
    if file.is_dir():
        return f"# {path}\n\n" + "".join(f"- [{name}]({file.name}/{name})\n" for name in sorted(names_in(file)))
    if file.suffix == ".md":
        return file.read_text()
    return f"---\nsearch: {{exclude: true}}\n---\n# {path}\n\n````{file.suffix[1:]}\n{file.read_text()}\n````\n"


def names_in(folder: Path) -> list[str]:
    return [file.name for file in folder.iterdir() if file.name not in ("__pycache__", ".venv", ".pytest_cache")]


def on_config(config: MkDocsConfig) -> None:
    config.nav = [{"Overview": "README.md"}] + [
        {heading: [{title: address(resolve(link, "docs/README.md"))} for title, link, _ in rows]}
        for heading, rows in sections().items()
    ]


def on_files(files: Files, config: MkDocsConfig) -> None:
    waiting = ["docs/" + file.src_uri for file in files.documentation_pages()]
    known = set(waiting)

    def relink(match: re.Match[str], source: str) -> str:
        if not match["path"] or not (ROOT / (target := resolve(match["path"], source))).exists():
            return match[0]  # MkDocs reports it if it is a link.
        if target not in known and not target.startswith("docs/"):
            known.add(target)
            waiting.append(target)
        return "](" + posixpath.relpath(address(target), posixpath.dirname(address(source)))

    while waiting:
        path = waiting.pop()
        if path.endswith(".png"):
            files.append(File.generated(config, address(path), abs_src_path=str(ROOT / path)))
            continue
        text = LINK.sub(lambda match: relink(match, path), markdown_of(path))
        if file := files.get_file_from_path(address(path)):
            file.content_string = text
        else:
            files.append(File.generated(config, address(path), content=text, inclusion=InclusionLevel.NOT_IN_NAV))


def on_post_page(output: str, page: Page, config: MkDocsConfig) -> None:
    """Puts the Markdown beside the HTML, for llms.txt to link to."""
    copy = Path(config.site_dir, page.file.src_uri)
    copy.parent.mkdir(parents=True, exist_ok=True)
    copy.write_text(page.markdown or "")


def on_post_build(config: MkDocsConfig) -> None:
    lines = [f"# {config.site_name}", "", f"> {config.site_description}"]
    for heading, rows in sections().items():
        lines += ["", f"## {heading}", ""]
        lines += [f"- [{title}]({address(resolve(link, 'docs/README.md'))}): {about}" for title, link, about in rows]
    Path(config.site_dir, "llms.txt").write_text("\n".join(lines) + "\n")
