"""HTTP requests in the log of ``b2ct --debug``."""

from __future__ import annotations

from typing import Any
from urllib.parse import urlsplit

from requests import PreparedRequest, Response
from requests.adapters import HTTPAdapter

from b2ct.text import debug


class LoggedAdapter(HTTPAdapter):
    """Logs method, host and path of each request, and the time until the response starts."""

    def send(self, request: PreparedRequest, *args: Any, **kwargs: Any) -> Response:  # noqa: ANN401 - as in requests
        """Send a request, and log it without URL credentials or a Redfish session ID."""
        url = urlsplit(request.url or "")
        host = url.netloc.rpartition("@")[2]
        # Some BMCs use a Redfish session's token as the session's ID in the path.
        path, sessions, _ = url.path.partition("/Sessions/")
        with debug.timed(url.scheme, host, f"{request.method} {path}{sessions}") as call:
            response = super().send(request, *args, **kwargs)
            call.outcome = str(response.status_code)
        return response
