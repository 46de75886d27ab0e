"""The collectors of squid."""

import http.client
import re
from collections.abc import Iterable
from typing import Any

from ..cache_log import summary
from .probe import TIMEOUT_S, MetricsError
from .samples import Sample


def collect_squid(settings: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield metrics from Squid's cache manager, which answers only on localhost."""
    port = int(settings["squid_port"])
    lines = re.findall(r"^([a-z_.]+) = ([0-9.]+)$", squid_page(port, "counters"), re.MULTILINE)
    counters = {name: float(value) for name, value in lines}
    metric_names = {
        "client_http.requests": "squid_requests_total",
        "client_http.hits": "squid_hits_total",
        "client_http.errors": "squid_errors_total",
        "client_http.kbytes_out": "squid_sent_kibibytes_total",
        "client_http.hit_kbytes_out": "squid_hits_sent_kibibytes_total",
        "server.all.kbytes_in": "squid_fetched_kibibytes_total",
        "server.all.errors": "squid_fetch_errors_total",
    }
    if "client_http.requests" not in counters:
        raise MetricsError("squid's statistics have another form than expected")
    for counter, metric in metric_names.items():
        if counter in counters:
            yield metric, {}, counters[counter]
    storage = re.search(
        r"Storage Swap capacity:\s*([0-9.]+)% used", squid_page(port, "info"), re.IGNORECASE
    )
    if storage:
        yield "squid_disk_used_percent", {}, float(storage[1])


def collect_squid_log(_settings: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield how often squid has refused each of a few servers in the last hour."""
    try:
        refused = summary(3600)["refused"]
    except OSError as error:
        raise MetricsError(str(error)) from None
    for server, count in refused.items():
        yield "squid_refusals", {"server": server}, count


def squid_page(port: int, page: str) -> str:
    """Return a page of Squid's cache manager.

    Its URL differs before Squid 5, so both forms are tried.
    """
    error_message = ""
    for path in (f"/squid-internal-mgr/{page}", f"cache_object://127.0.0.1/{page}"):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            text = response.read().decode("utf-8", "replace")
            if response.status == http.client.OK:
                return text
            error_message = f"squid answers {response.status} on {path}"
        except (OSError, http.client.HTTPException) as error:
            raise MetricsError(f"squid on port {port}: {error}") from None
        finally:
            connection.close()
    raise MetricsError(error_message)
