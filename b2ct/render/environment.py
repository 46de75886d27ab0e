"""The Jinja2 environment of all templates: strict, and with filters for quoting."""

from __future__ import annotations

from functools import cache

import jinja2

from b2ct.data import data_folder
from b2ct.render.quoting import kickstart_quote, one_line, shell_quote, shell_quote_all

#: The prefix of each line of the script in a preseed; ``sed`` removes it on the server.
SCRIPT_MARK = "#b2ct|"


@cache
def raw(name: str) -> str:
    """Return the text of a file below ``kickstart_templates``, without rendering it.

    Shell scripts are included this way, because Jinja2 would take the ``{#`` in ``${#x}`` for the
    start of a comment.
    """
    return (data_folder("kickstart_templates") / name).read_text(encoding="utf-8")


def carried(text: str) -> str:
    """Embed a script in a preseed as comments, by prefixing each line with ``SCRIPT_MARK``."""
    return "".join(f"{SCRIPT_MARK}{line}\n" for line in text.rstrip("\n").split("\n"))


@cache
def environment() -> jinja2.Environment:
    """Return the Jinja2 environment for kickstarts and preseeds, cached per process.

    Autoescape is off, because it is for HTML. Instead, every value from site.yml goes through one
    of the filters ``sh``, ``shwords``, ``ks`` and ``line``, which refuse line breaks.
    """
    env = jinja2.Environment(
        loader=jinja2.FileSystemLoader(data_folder("kickstart_templates")),
        undefined=jinja2.StrictUndefined,
        autoescape=False,  # noqa: S701 - kickstart, preseed and sh; quoted by the filters below
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        auto_reload=False,
        cache_size=-1,
    )
    env.filters.update(sh=shell_quote, shwords=shell_quote_all, ks=kickstart_quote, line=one_line)
    env.filters["carried"] = carried
    env.globals["raw"] = raw
    return env


def render_template(name: str, **values: object) -> str:
    """Render the template ``name`` (a path below ``kickstart_templates``)."""
    return environment().get_template(name).render(values)
