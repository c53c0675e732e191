"""Lets MkDocs build the manual, which is written in GitHub's Markdown."""
import logging
import re
import shutil
from pathlib import Path

from mkdocs.structure.files import Files


def on_config(config):
    """Takes the menu from the index, and spells anchors as GitHub and tests/lint/links.sh do."""
    config["nav"] = [{"Contents": "README.md"}]
    for part in Path(config["docs_dir"], "README.md").read_text().split("\n## ")[1:]:
        pages = [{title: page} for title, page in re.findall(r"^- \[(.*?)\]\((.*?)\)", part, re.M)]
        config["nav"].append({part.splitlines()[0]: pages})
    config["mdx_configs"]["toc"] = {"slugify": lambda text, _: re.sub(r"[^\w -]", "", text.lower()).replace(" ", "-")}
    return config


def on_files(files, config):
    """Leaves out the internals and these tools."""
    return Files([f for f in files if not re.match(r"internals/|site/.*\.(py|yml)", f.src_uri)])


def on_page_markdown(markdown, **_):
    """Indents the content of list items by four columns, and parts items that have paragraphs."""
    lines, padding, has_paragraphs = [], "", False
    for line in markdown.splitlines():
        if marker := re.match(r"(-|\d+\.) ", line):
            lines += [""] * has_paragraphs
            padding, has_paragraphs = " " * (4 - marker.end()), False
        elif line.startswith(" "):
            line = padding + line
        elif line:
            padding, has_paragraphs = "", False
        else:
            has_paragraphs = True
        lines.append(line)
    return "\n".join(lines)


def on_page_content(html, page, **_):
    """Makes commands bold. A command outside code gives a warning, which fails the build."""
    if re.search(r"(<p>|\n) *\w+# ", re.sub(r"<pre>.*?</pre>", "", html, flags=re.S)):
        logging.getLogger("mkdocs").warning("%s: a command is not indented as code", page.file.src_uri)
    html = re.sub(r"(^|<pre><code>)((\w+#|\$) .*)", r"\1<b>\2</b>", html, flags=re.M)
    return html.replace("<table>", '<table class="docutils">')


def on_post_build(config):
    """Debian 12's theme names two scripts that it lacks. The menu needs jQuery."""
    site = Path(config["site_dir"])
    (site / "js/theme_extra.js").touch()
    for script in re.findall(r"js/jquery[^\"]*", (site / "index.html").read_text()):
        if not (site / script).exists():
            shutil.copy("/usr/share/javascript/jquery/jquery.min.js", site / script)
