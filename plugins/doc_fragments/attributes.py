"""Documentation fragments: the author, and support for check mode and diff mode."""

from __future__ import annotations

_COMMON_ATTRIBUTES = r"""
author:
  - The b2ct maintainers
attributes:
  check_mode:
    support: full
    description: Reports the changes without making them.
  platform:
    platforms: posix
    description: Runs on the managed node.
    support: full
"""


class ModuleDocFragment:
    """One fragment for modules with diff mode, and one for modules without."""

    DOCUMENTATION = (
        _COMMON_ATTRIBUTES
        + r"""
  diff_mode:
    support: full
    description: Shows the changes.
"""
    )

    NO_DIFF = (
        _COMMON_ATTRIBUTES
        + r"""
  diff_mode:
    support: none
    description: Reports only whether anything is changed.
"""
    )
