"""check_links.py FOLDER: fails if a local link, image or #anchor in the built book leads nowhere.

In the Markdown of a package, it checks the links and images. tests/docs/tidy.rs checks their anchors.
"""

import re
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, file):
        super().__init__()
        self.ids = set()
        self.links = []
        text = file.read_text(encoding="utf-8")
        if file.suffix == ".md":
            self.links = re.findall(r"\]\(([^)#]+)", "".join(text.split("```")[::2]))
        else:
            self.feed(text)

    def handle_starttag(self, tag, attributes):
        for name, value in attributes:
            if name == "id":
                self.ids.add(value)
            # A <base> is no link. Only the page for status 404 has one.
            elif name in ("href", "src") and tag != "base":
                self.links.append(value)


def is_dead(link, file):
    url = urlsplit(link)
    if url.scheme or url.netloc:
        return False
    target = (file.parent / unquote(url.path)).resolve() if url.path else file
    # A web server has no page for a folder, but a file manager shows it.
    exists = target.exists() if file.suffix == ".md" else target.is_file()
    if not target.is_relative_to(book) or not exists:
        return True
    return bool(url.fragment) and target in pages and unquote(url.fragment) not in pages[target].ids


book = Path(sys.argv[1]).resolve()
pattern = "*.html" if (book / "index.html").exists() else "*.md"
pages = {file: Page(file) for file in sorted(book.rglob(pattern))}
if not pages:
    sys.exit(f"{book} has no pages")
dead = []
for file, page in pages.items():
    dead += [f"{file.relative_to(book)}: {link}" for link in page.links if is_dead(link, file)]
if dead:
    sys.exit(f"dead links in {book}:\n" + "\n".join(dead))
print(f"no dead link in {len(pages)} pages")
