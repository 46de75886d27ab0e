"""Download a CRL. Neither the server nor the network is trusted."""

import http.client
import urllib.request
from collections.abc import Callable
from typing import Any

from ...deadline import start_download
from .tool import RefusedError, openssl

MAX_CRL_BYTES = 32 << 20
DOWNLOAD_TIMEOUT_S = 30


class _RedirectHandler(urllib.request.HTTPRedirectHandler):
    """Follows HTTP redirects without reading their body, whose size the server controls."""

    def redirect_request(self, *args: Any) -> Any:  # noqa: ANN401
        """Close the redirect's response, ``args[1]``, and return the follow-up request."""
        # Close the response first, or urllib would read the redirect's whole body into memory.
        args[1].close()
        return super().redirect_request(*args)


def begin_download(url: str) -> "Callable[[], bytes]":
    """Start downloading a CRL, and return a function that waits and returns it as PEM."""

    def download() -> bytes:
        request = urllib.request.Request(url, headers={"Cache-Control": "no-cache"})  # noqa: S310
        with urllib.request.build_opener(_RedirectHandler).open(request) as response:
            return bytes(response.read(MAX_CRL_BYTES))

    wait_for_download = start_download(download, DOWNLOAD_TIMEOUT_S)

    def wait_for_pem() -> bytes:
        try:
            data = wait_for_download()
        except (OSError, ValueError, OverflowError, http.client.HTTPException) as error:
            raise RefusedError(f"cannot fetch {url}: {error}") from None
        encoding = "PEM" if b"-----BEGIN X509 CRL-----" in data else "DER"
        return openssl(f"{url} is not a revocation list", "crl", "-inform", encoding, stdin=data)

    return wait_for_pem
