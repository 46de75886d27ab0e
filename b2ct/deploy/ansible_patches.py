"""All of b2ct's monkey patches to the internals of Ansible and Mitogen.

No setting or plugin interface can replace them. Each function checks whether its patch applies,
and otherwise changes nothing and returns False. For the fallbacks, see
docs/developers/working-on-b2ct.md, ansible-core releases.
"""

# Ansible has no types.
# ruff: noqa: ANN401

from __future__ import annotations

import pkgutil
import time
from collections.abc import Callable
from functools import wraps
from types import SimpleNamespace
from typing import Any, Final

from ansible import release

#: A later ansible-core may keep a private name but change its meaning. So the patches that affect
#: results apply only up to this release. Raise it if ``make check-newest`` then passes.
NEWEST_TESTED: Final = (2, 22)
#: Every task ends with such a sleep, so a longer one would slow a small site down.
_SHORTEST_SLEEP_S: Final = 0.003
_NOT_OK_STATES: Final = ("skipped", "failed", "unreachable")


def poll_less_often() -> bool:
    """Make Ansible's strategy plugins sleep longer while they wait for a free fork.

    They poll 10,000 times a second, regardless of ``internal_poll_interval``. That uses a whole
    core if there are more hosts than forks. Return whether the patch could be applied.
    """
    strategies = [_resolve("ansible.plugins.strategy"), _resolve("ansible.plugins.strategy.free")]
    if any(getattr(strategy, "time", None) is not time for strategy in strategies):
        return False
    slow_time = SimpleNamespace(**vars(time))
    slow_time.sleep = lambda seconds: time.sleep(max(seconds, _SHORTEST_SLEEP_S))
    for strategy in strategies:
        strategy.time = slow_time
    return True


def use_all_processors() -> bool:
    """Stop Mitogen from reserving a CPU core for a process that is mostly idle.

    Mitogen's base ``Policy`` pins no process. Return whether the patch could be applied.
    """
    affinity = _resolve("ansible_mitogen.affinity", "policy", "Policy")
    if not affinity:
        return False
    affinity.policy = affinity.Policy()
    return True


def keep_warnings() -> bool:
    """Pass the warnings of no_log tasks to callbacks, as ansible-core does since 2.19.

    ``_PRESERVE`` lists the result keys that no_log does not censor. Return whether the patch was
    needed and applied.
    """
    task_result_module = _resolve("ansible.executor.task_result", "_PRESERVE")
    if not task_result_module or "warnings" in task_result_module._PRESERVE:
        return False
    task_result_module._PRESERVE = (*task_result_module._PRESERVE, "warnings")
    return True


def mark_changed(counts_as_changed: Callable[[str, Any], bool]) -> bool:
    """Make Ansible report a successful task or loop item as changed if a predicate holds.

    ``counts_as_changed`` gets the host's name, and the task with its arguments templated. Return
    False, without patching, if this ansible-core is untested or lacks the method.
    """
    executor = _resolve("ansible.executor.task_executor:TaskExecutor", "_execute")
    if not (executor and _is_tested_release()):
        return False

    def mark(result: Any, self: Any, *_: object) -> None:
        """Set ``changed`` on a successful result of ``TaskExecutor._execute``, if required."""
        if isinstance(result, dict):  # ansible-core before 2.21
            is_ok = not any(result.get(state) for state in _NOT_OK_STATES)
            if is_ok and counts_as_changed(self._host.name, self._task):
                result["changed"] = True
        else:
            is_ok = not any(getattr(result, state) for state in _NOT_OK_STATES)
            if is_ok and counts_as_changed(self._host.name, self._task):
                result.changed = True

    _observe_calls(executor, "_execute", mark)
    return True


def watch_reads(on_file: Callable[[object], None], on_lookup: Callable[[str], None]) -> bool:
    """Patch Ansible to report the local files that it reads and the lookups that it uses.

    ``on_file`` gets each file's path, and ``on_lookup`` each lookup's name. Return False, without
    patching, if this ansible-core is untested or lacks one of the methods.
    """
    read_methods = ("_get_file_contents", "get_real_file")
    search_method = "path_dwim_relative_stack"
    loader = _resolve("ansible.parsing.dataloader:DataLoader", *read_methods, search_method)
    lookups = _resolve("ansible.plugins.loader:lookup_loader", "get_with_context")
    if not (loader and lookups and _is_tested_release()):
        return False
    for method_name in read_methods:
        _observe_calls(
            loader, method_name, lambda result, self, path, *_: on_file(self.path_dwim(path))
        )
    _observe_calls(loader, search_method, lambda result, *_: on_file(result))
    _observe_calls(lookups, "get_with_context", lambda result, name, *_: on_lookup(name))
    return True


def _is_tested_release() -> bool:
    """Return whether the installed ansible-core is no newer than ``NEWEST_TESTED``."""
    major, minor, *_ = release.__version__.split(".")
    return (int(major), int(minor)) <= NEWEST_TESTED


def _resolve(name: str, *attributes: str) -> Any:
    """Import and return a module or ``module:member``, if it has all the ``attributes``.

    Otherwise return None, so that the caller can skip a patch that does not fit this release.
    """
    try:
        target = pkgutil.resolve_name(name)
    except (ImportError, AttributeError):
        return None
    return target if all(hasattr(target, attribute) for attribute in attributes) else None


def _observe_calls(owner: object, method_name: str, observe: Callable[..., None]) -> None:
    """Wrap a method so that ``observe`` gets the result and the arguments of each call."""
    original = getattr(owner, method_name)

    @wraps(original)
    def wrapper(*args: object, **kwargs: object) -> Any:
        result = original(*args, **kwargs)
        observe(result, *args, *kwargs.values())
        return result

    setattr(owner, method_name, wrapper)
