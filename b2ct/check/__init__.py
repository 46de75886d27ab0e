"""Validation rules that compare several settings of a site file, one module for each subject."""

from b2ct.check.report import Report
from b2ct.check.rules import check

__all__ = ["Report", "check"]
