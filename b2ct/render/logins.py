"""Keep mirror credentials out of installer media and images."""

from __future__ import annotations

import re
from typing import Final

from b2ct.errors import B2ctError

_URL_WITH_CREDENTIALS: Final = re.compile(r"\bhttps?://[^/\s]*@([^/\s'\"]*)")


def refuse_url_credentials(text: str) -> None:
    """Raise B2ctError if text for installer media or an image has a ``user:password@`` URL."""
    if match := _URL_WITH_CREDENTIALS.search(text):
        raise B2ctError(
            f"in site.yml, an address of {match[1]} has a password or token, which this USB key, "
            "ISO or image"
            " would contain as plain text",
            "use a mirror that admits the site's addresses without credentials;"
            " b2ct check names the line",
        )
