"""The variables that the role ``monitoring`` gets from a site."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.support.ansible import role_settings


def _metrics_settings(folder: Path, **changes: Any) -> dict[str, Any]:
    """Return the metrics program's settings, with its files in ``folder``."""
    settings = role_settings.settings(
        "metrics",
        __monitoring_metrics=str(folder),
        monitoring_certificates=str(folder / "tls"),
        monitoring_certificate_days=21,
    )
    return settings | changes
