"""All changes that b2ct makes to private parts of Ansible and Mitogen.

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

#: A later release may keep a private name and change its meaning. So the patches on which results
#: depend apply only up to this one. Raise it when ``make check-newest`` then passes.
NEWEST_TESTED: Final = (2, 22)
_SHORTEST_SLEEP_S: Final = 0.01
_NOT_OK: Final = ("skipped", "failed", "unreachable")


def poll_less_often() -> bool:
    """Let the strategies sleep longer while they wait.

    They look for a free fork 10,000 times a second, whatever ``internal_poll_interval`` says. That
    takes a whole core if there are more hosts than forks.
    """
    strategies = [_find("ansible.plugins.strategy"), _find("ansible.plugins.strategy.free")]
    if any(getattr(strategy, "time", None) is not time for strategy in strategies):
        return False
    slow_time = SimpleNamespace(**vars(time))
    slow_time.sleep = lambda seconds: time.sleep(max(seconds, _SHORTEST_SLEEP_S))
    for strategy in strategies:
        strategy.time = slow_time
    return True


def use_all_processors() -> bool:
    """Keep Mitogen from reserving a processor for a process that is mostly idle."""
    affinity = _find("ansible_mitogen.affinity", "policy", "Policy")
    if not affinity:
        return False
    affinity.policy = affinity.Policy()
    return True


def keep_warnings() -> bool:
    """Pass the warnings of no_log tasks to callbacks, as ansible-core does since 2.19."""
    results = _find("ansible.executor.task_result", "_PRESERVE")
    if not results or "warnings" in results._PRESERVE:
        return False
    results._PRESERVE = (*results._PRESERVE, "warnings")
    return True


def mark_changed(counts_as_changed: Callable[[str, Any], bool]) -> bool:
    """Report a successful task or loop item as changed if a function says so.

    :param counts_as_changed: gets the host's name, and the task with expanded arguments.
    """
    executor = _find("ansible.executor.task_executor:TaskExecutor", "_execute")
    if not (executor and _is_tested()):
        return False

    def mark(result: Any, self: Any, *_: object) -> None:
        if isinstance(result, dict):  # before 2.21
            is_ok = not any(result.get(state) for state in _NOT_OK)
            if is_ok and counts_as_changed(self._host.name, self._task):
                result["changed"] = True
        else:
            is_ok = not any(getattr(result, state) for state in _NOT_OK)
            if is_ok and counts_as_changed(self._host.name, self._task):
                result.changed = True

    _after(executor, "_execute", mark)
    return True


def watch_reads(on_file: Callable[[object], None], on_lookup: Callable[[str], None]) -> bool:
    """Report the path of each local file that Ansible reads, and the name of each lookup."""
    readers = ("_get_file_contents", "get_real_file")
    finder = "path_dwim_relative_stack"
    loader = _find("ansible.parsing.dataloader:DataLoader", *readers, finder)
    lookups = _find("ansible.plugins.loader:lookup_loader", "get_with_context")
    if not (loader and lookups and _is_tested()):
        return False
    for reader in readers:
        _after(loader, reader, lambda result, self, path, *_: on_file(self.path_dwim(path)))
    _after(loader, finder, lambda result, *_: on_file(result))
    _after(lookups, "get_with_context", lambda result, name, *_: on_lookup(name))
    return True


def _is_tested() -> bool:
    major, minor, *_ = release.__version__.split(".")
    return (int(major), int(minor)) <= NEWEST_TESTED


def _find(name: str, *attributes: str) -> Any:
    """Return a module or ``module:member``; None unless it exists and has the attributes."""
    try:
        target = pkgutil.resolve_name(name)
    except (ImportError, AttributeError):
        return None
    return target if all(hasattr(target, attribute) for attribute in attributes) else None


def _after(owner: object, name: str, observe: Callable[..., None]) -> None:
    """Pass the result and the arguments of each call of a method to ``observe``."""
    original = getattr(owner, name)

    @wraps(original)
    def method(*args: object, **kwargs: object) -> Any:
        result = original(*args, **kwargs)
        observe(result, *args, *kwargs.values())
        return result

    setattr(owner, name, method)
