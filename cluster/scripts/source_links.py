"""Replaces links to source files with their paths, in copies of the pages that lack the source.

Pages link to source files, which works in a repository's browser. In the book and in the packages,
these links would be dead. `[in columns](../../src/columns.rs)` becomes
"in columns (`src/columns.rs`)".

With `--folder FOLDER`, it changes the pages of a package in place. Else it is an mdBook preprocessor.
"""

import json
import posixpath
import re
import sys
from pathlib import Path

# Not images: without its file, an image should fail the check of the links. Not URLs either.
LINK = re.compile(r"(?<!!)\[([^\[\]]+)\]\(([^)#:]+)(#[^)]*)?\)")


def replace_links(markdown, page, is_included):
    """`page` and the argument of `is_included` are paths in the repository."""

    def replace(link):
        text, target, _anchor = link.groups()
        path = posixpath.normpath(posixpath.join(posixpath.dirname(page), target))
        if is_included(path):
            return link[0]
        text_is_path = f"/{path}".endswith("/" + text.strip("`/"))
        return f"`{path}`" if text_is_path else f"{text} (`{path}`)"

    # Code can look like a link: `handlers[name](event)`.
    parts = markdown.split("```")
    parts[::2] = [LINK.sub(replace, part) for part in parts[::2]]
    return "```".join(parts)


def visit(items):
    for item in items:
        # The other items are the titles of parts, and separators.
        if "Chapter" in item:
            chapter = item["Chapter"]
            page = "docs/" + chapter["path"]
            chapter["content"] = replace_links(chapter["content"], page, lambda path: path.startswith("docs/"))
            visit(chapter["sub_items"])


def change_folder(folder):
    def is_included(path):
        # A missing page is a fault of the package, which must stay visible.
        return path.startswith("docs/") or (folder / path).is_file()

    for file in folder.rglob("*.md"):
        page = file.relative_to(folder).as_posix()
        file.write_text(replace_links(file.read_text(encoding="utf-8"), page, is_included), encoding="utf-8")


if len(sys.argv) == 1:
    _context, book = json.load(sys.stdin)
    visit(book["items"])
    json.dump(book, sys.stdout)
# mdBook first runs this with `supports RENDERER`, and takes exit code 0 for yes.
elif sys.argv[1] == "--folder":
    change_folder(Path(sys.argv[2]))
