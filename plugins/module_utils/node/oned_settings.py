"""Extends the lists in a site's settings for oned.conf."""

from collections.abc import Mapping
from typing import Any


def extended(settings: "Mapping[str, Any]", name: str, values: "list[str]") -> "dict[str, Any]":
    """Return one setting, such as ``VM_RESTRICTED_ATTR``, with the site's values and these.

    The site may have written its name in any letter case, and as one value or a list.
    """
    key = next((setting for setting in settings if setting.upper() == name), name)
    site_value = settings.get(key) or []
    site_values = [site_value] if isinstance(site_value, str) else list(site_value)
    return {key: [*site_values, *(value for value in values if value not in site_values)]}
