"""A fake oned for each test, and a runner for the Ansible modules in this process."""

from __future__ import annotations

import io
import json
import sys
from collections.abc import Callable, Iterator
from contextlib import redirect_stdout
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from ansible.module_utils import basic

from tests.support.doubles.oned import Oned

PASSWORD = "correct-horse-battery"


class ModuleCloud:
    """A fake oned, with methods that run the ``opennebula_*`` Ansible modules against it."""

    def __init__(self, oned: Oned, auth_file: Path) -> None:
        self.oned = oned
        self.auth_file = auth_file

    def run(self, kind: str, /, check: bool = False, **arguments: Any) -> dict[str, Any]:
        """Run the module ``opennebula_KIND`` and return its result, even if it fails.

        The module runs in this process, in diff mode; ``check`` turns on check mode. Its arguments
        are passed through Ansible's private globals, which are restored afterwards.
        """
        module_args = {
            "endpoint": self.oned.endpoint,
            "auth_file": str(self.auth_file),
            "_ansible_check_mode": check,
            "_ansible_diff": True,
            **arguments,
        }
        module = import_module(f"ansible_collections.b2ct.cloud.plugins.modules.opennebula_{kind}")
        saved_globals = (basic._ANSIBLE_ARGS, getattr(basic, "_ANSIBLE_PROFILE", None))
        basic._ANSIBLE_ARGS = json.dumps({"ANSIBLE_MODULE_ARGS": module_args}).encode()
        basic._ANSIBLE_PROFILE = "legacy"
        stdout = io.StringIO()
        # In this process Ansible would print the warnings instead of returning them.
        warn_patch = mock.patch.object(basic.AnsibleModule, "warn")
        try:
            with redirect_stdout(stdout), warn_patch as warn, pytest.raises(SystemExit):
                module.main()
        finally:
            basic._ANSIBLE_ARGS, basic._ANSIBLE_PROFILE = saved_globals
        result: dict[str, Any] = json.loads(stdout.getvalue().strip().splitlines()[-1])
        result.pop("_ansible_new_secrets", None)  # since 2.22, for the controller to mask
        return result | {"warnings": [call.args[0] for call in warn.call_args_list]}

    def run_ok(self, kind: str, /, **arguments: Any) -> dict[str, Any]:
        """Run a module, assert that it succeeds, and return its result."""
        result = self.run(kind, **arguments)
        assert not result.get("failed"), result["msg"]
        return result

    def run_failing(self, kind: str, /, **arguments: Any) -> str:
        """Run a module, assert that it fails, and return its error message."""
        result = self.run(kind, **arguments)
        assert result.get("failed"), result
        return str(result["msg"])

    def find_object(self, kind: str, name: str) -> dict[str, Any] | None:
        """Return the fake oned's record of the object with this name, or None."""
        return self.oned.world.named(kind, name)

    def attributes(self, kind: str, name: str) -> dict[str, Any]:
        """Return an object's template as a dict; a repeated attribute keeps only its last value."""
        record = self.find_object(kind, name)
        assert record is not None
        return dict(record["template"])


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[ModuleCloud]:
    """A running fake oned against which the Ansible modules can be run."""
    with _oned_factory(tmp_path)() as oned:
        yield ModuleCloud(oned, tmp_path / "one_auth")


@pytest.fixture
def make_oned(tmp_path: Path) -> Callable[..., Oned]:
    """A factory for fake oneds, not yet started, that share the test's auth file."""
    return _oned_factory(tmp_path)


def _oned_factory(folder: Path) -> Callable[..., Oned]:
    """Write oneadmin's auth file into ``folder``; return a factory of fake oneds that use it."""
    auth_file = folder / "one_auth"
    auth_file.touch(mode=0o600)
    auth_file.write_text(f"oneadmin:{PASSWORD}\n")
    return lambda **options: Oned(auth_file, **options)


assert sys.version_info >= (3, 11)
