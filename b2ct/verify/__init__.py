"""`b2ct verify`: testinfra checks on the hosts of a site, and the acceptance report."""

from b2ct.remote.fleet import fleet
from b2ct.verify.engine import Limits, find_areas, verify
from b2ct.verify.formats import json_text, junit, text
from b2ct.verify.model import CONNECTION, Check, HostResult, Outcome, Report
from b2ct.verify.page import html, sign

__all__ = [
    "CONNECTION",
    "Check",
    "HostResult",
    "Limits",
    "Outcome",
    "Report",
    "find_areas",
    "fleet",
    "html",
    "json_text",
    "junit",
    "sign",
    "text",
    "verify",
]
