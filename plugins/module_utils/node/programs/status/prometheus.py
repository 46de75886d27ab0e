"""A minimal client for the HTTP API of Prometheus."""

import base64
import contextlib
import http.client
import json
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from ...user_text import printable

TIMEOUT_S = 15
PASSWORD_FILE = Path("/etc/b2ct/prometheus/prometheus.password")


class StatusError(Exception):
    """Prometheus cannot be queried; the message is one line."""


class Prometheus:
    """A client of Prometheus."""

    def __init__(self, url: str, password_file: Path = PASSWORD_FILE) -> None:
        self.url = url
        self.password_file = password_file

    def get(self, path: str, **arguments: str) -> Any:  # noqa: ANN401 - JSON
        """GET ``/api/v1/<path>``, and return the ``data`` field of the JSON reply."""
        query_string = urllib.parse.urlencode(arguments)
        url = f"{self.url}/api/v1/{path}" + (f"?{query_string}" if query_string else "")
        # No proxy: Prometheus runs on this node.
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        # Without the password, Prometheus answers 401.
        with contextlib.suppress(OSError):
            credentials = base64.b64encode(b"b2ct:" + self.password_file.read_bytes().strip())
            opener.addheaders = [("Authorization", f"Basic {credentials.decode()}")]
        try:
            with opener.open(url, timeout=TIMEOUT_S) as response:
                reply = json.load(response)
        except urllib.error.HTTPError as error:
            raise StatusError(f"Prometheus answers {error.code} to {path}") from None
        except (OSError, ValueError, http.client.HTTPException) as error:
            reason = getattr(error, "reason", error)
            raise StatusError(f"Prometheus does not answer: {reason}") from None
        if reply.get("status") != "success":
            raise StatusError(f"Prometheus refuses {path}: {reply.get('error', 'no reason given')}")
        return reply["data"]

    def by_host(self, query: str) -> "dict[str, float]":
        """Run a PromQL query, and return its values by ``host`` label."""
        samples = self.get("query", query=query)["result"]
        return {sample["metric"].get("host", ""): float(sample["value"][1]) for sample in samples}

    def alerts(self) -> "list[dict[str, Any]]":
        """Return the firing alerts: critical ones first, then oldest first."""
        firing = [alert for alert in self.get("alerts")["alerts"] if alert["state"] == "firing"]
        return sorted(firing, key=lambda alert: (severity(alert) != "critical", alert["activeAt"]))


def severity(alert: "dict[str, Any]") -> str:
    """Return ``critical`` for a critical alert, and ``warning`` for any other."""
    return "critical" if alert["labels"].get("severity") == "critical" else "warning"


def summary(alert: "dict[str, Any]") -> str:
    """Return an alert's ``summary`` annotation, or its name if it has none."""
    return printable(alert["annotations"].get("summary") or alert["labels"].get("alertname"))
