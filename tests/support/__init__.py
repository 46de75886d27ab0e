"""Test doubles, shared fixtures and helpers. tests/README.md says what is where."""

import pkgutil
import sys

# Make failed assertions in helpers show their values, as in test files. Some test programs run
# without pytest.
if pytest := sys.modules.get("pytest"):
    pytest.register_assert_rewrite(
        *(module.name for module in pkgutil.iter_modules(__path__, f"{__name__}."))
    )
