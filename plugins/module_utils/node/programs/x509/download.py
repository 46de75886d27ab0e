"""The download of a revocation list, from a server or a network that nobody vouches for."""

import http.client
import urllib.request
from collections.abc import Callable
from typing import Any

from ...deadline import start_download
from .tool import RefusedError, openssl

LARGEST_LIST = 32 << 20
ANSWER_S = 30


class _Redirects(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *words: Any) -> Any:  # noqa: ANN401
        # urllib would read the whole body of the redirection into memory.
        words[1].close()
        return super().redirect_request(*words)


def begin_download(url: str) -> "Callable[[], bytes]":
    """Begin to download a list, and return a function that waits for it as PEM."""

    def read() -> bytes:
        request = urllib.request.Request(url, headers={"Cache-Control": "no-cache"})  # noqa: S310
        with urllib.request.build_opener(_Redirects).open(request) as answer:
            return bytes(answer.read(LARGEST_LIST))

    wait = start_download(read, ANSWER_S)

    def pem() -> bytes:
        try:
            data = wait()
        except (OSError, ValueError, OverflowError, http.client.HTTPException) as error:
            raise RefusedError(f"cannot fetch {url}: {error}") from None
        form = "PEM" if b"-----BEGIN X509 CRL-----" in data else "DER"
        return openssl(f"{url} is not a revocation list", "crl", "-inform", form, given=data)

    return pem
