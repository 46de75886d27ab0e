#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.traces``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: traces
short_description: Tells whether a role's optional feature has ever been set up
description:
  - Looks for the paths that C(feature.traces) lists in the role's C(meta/b2ct.yml). A role whose
    feature is off, and has left none of them, has nothing to clean up.
version_added: "0.7.0"
author:
  - The b2ct maintainers
options: {}
"""

EXAMPLES = r"""
- name: Look for an earlier use of monitoring
  b2ct.cloud.traces:
  register: traces
"""

RETURN = r"""
found:
  description: Whether one of the paths exists.
  returned: success
  type: bool
"""
