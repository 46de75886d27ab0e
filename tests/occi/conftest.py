"""Collect the test only if the rOCCI sources are configured: a skipped test proves nothing."""

import os

collect_ignore = [] if "B2CT_TEST_ROCCI_SOURCES" in os.environ else ["test_rocci_server.py"]
