"""Keep the logins of mirrors off media and images."""

from __future__ import annotations

import re
from typing import Final

from b2ct.errors import B2ctError

_LOGIN: Final = re.compile(r"\bhttps?://[^/\s]*@([^/\s'\"]*)")


def refuse_logins(text: str) -> None:
    """Raise an error if a text for a medium or image has an address with ``user:password@``."""
    if address := _LOGIN.search(text):
        raise B2ctError(
            f"in site.yml, an address of {address[1]} has a password or token, which this USB key, "
            "ISO or image"
            " would contain as plain text",
            "use a mirror that admits the site's addresses without credentials;"
            " b2ct check names the line",
        )
