"""Store long values, which have an entry per node or user and many hosts need, only once.

Ansible repeats even a group's variables for each host, in ``ansible-inventory --list`` and whenever
it expands them. So the hosts get only a reference to a long value: a template with the lookup
``b2ct.cloud.shared``. The template cannot read another host's variables instead, because templates
that are reached through ``hostvars`` have no ``hostvars`` themselves.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

#: Values with at most this many entries stay in the variables of their hosts.
MAX_INLINE_ENTRIES: Final = 32


class SharedValue:
    """A long value with no ``Secret``. It equals ``whole`` minus the entries in ``without``."""

    name: str
    whole: list[Any] | dict[str, Any]
    without: tuple[str, ...] = ()


class _SharedList(list[Any], SharedValue):
    pass


class _SharedMapping(dict[str, Any], SharedValue):
    pass


def shared_list(name: str, whole: list[Any], without: Iterable[str] = ()) -> list[Any]:
    """Return a list that many hosts need, minus one host's own entries (``without``).

    A long list is returned as a ``SharedValue``. The inventory then stores ``whole`` only once,
    under ``name``, instead of repeating it for each host.
    """
    shared = _SharedList(whole)
    shared.name, shared.whole, shared.without = name, whole, tuple(without)
    for entry in shared.without:
        shared.remove(entry)
    return shared if len(whole) > MAX_INLINE_ENTRIES else list(shared)


def shared_mapping(name: str, whole: dict[str, Any]) -> dict[str, Any]:
    """Return a mapping that many hosts need, as a ``SharedValue`` if it is long.

    The inventory stores such a value only once, under ``name``, instead of repeating it for each
    host.
    """
    shared = _SharedMapping(whole)
    shared.name = name
    shared.whole = whole
    return shared if len(whole) > MAX_INLINE_ENTRIES else whole


class SharedValueStore:
    """The shared values of an inventory, and the references to them."""

    def __init__(self) -> None:
        self._variants_by_name: dict[str, list[Any]] = {}
        #: The value of each reference.
        self.references: dict[str, SharedValue] = {}

    def with_references(self, value: Any) -> Any:  # noqa: ANN401 - JSON's types
        """Return a variable's value with a ``Reference`` in place of each ``SharedValue``.

        The long value is kept once in this store. The reference is a Jinja template that looks it
        up.
        """
        if isinstance(value, SharedValue):
            return self._register(value)
        if isinstance(value, Mapping):
            return {key: self.with_references(child) for key, child in value.items()}
        if isinstance(value, list | tuple):
            return [self.with_references(child) for child in value]
        return value

    def value(self, name: str, variant: int = 0, without: Iterable[str] = ()) -> Any:  # noqa: ANN401
        """Return variant number ``variant`` of the stored value ``name``, minus ``without``.

        These are the arguments of the lookup in a ``Reference``. Different values that were stored
        under one name are its variants.

        :raises LookupError: there is no such value.
        """
        whole = self._variants_by_name[name][variant]
        excluded = tuple(without)
        return [entry for entry in whole if entry not in excluded] if excluded else whole

    def _register(self, value: SharedValue) -> Reference:
        """Store a shared value, and return the lookup template that stands for it.

        Different values with the same name are numbered as variants. Lookup arguments that have
        their default (variant 0, nothing left out) are omitted.
        """
        variants = self._variants_by_name.setdefault(value.name, [])
        if value.whole not in variants:
            variants.append(value.whole)
        options = {"variant": variants.index(value.whole), "without": list(value.without)}
        extra_arguments = "".join(
            f", {key}={option_value!r}" for key, option_value in options.items() if option_value
        )
        template = (
            f"{{{{ lookup('b2ct.cloud.shared', {value.name!r},"
            f" site={SITE_FILE}{extra_arguments}) }}}}"
        )
        self.references[template] = value
        return Reference(template)


class Reference(str):
    """The template that stands for a shared value."""

    __slots__ = ()


#: The variable with the path of site.yml, for references.
SITE_FILE: Final = "b2ct_site_file"
#: The store of each site file that the inventory plugin has read. Ansible's workers inherit it.
STORES: Final[dict[str, SharedValueStore]] = {}
