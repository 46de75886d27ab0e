"""Values with an entry for each node that many hosts need: they are stored once.

Ansible repeats even the variables of a group for each host, in ``ansible-inventory --list`` and
whenever it expands them. So the hosts get only a reference to a long value: a template with the
lookup ``b2ct.cloud.shared``. It cannot read another host's variables instead, because templates
that are reached through ``hostvars`` have no ``hostvars`` themselves.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

#: Values with at most this many entries stay in the variables of their hosts.
SHORT: Final = 32


class Shared:
    """A long value that holds no secret. It is ``whole`` but for the entries ``without``."""

    name: str
    whole: list[Any] | dict[str, Any]
    without: tuple[str, ...] = ()


class _SharedList(list[Any], Shared):
    pass


class _SharedMapping(dict[str, Any], Shared):
    pass


def shared_list(name: str, whole: list[Any], without: Iterable[str] = ()) -> list[Any]:
    """Return a list that other hosts have too, without a host's own entries."""
    found = _SharedList(whole)
    found.name, found.whole, found.without = name, whole, tuple(without)
    for own in found.without:
        found.remove(own)
    return found if len(whole) > SHORT else list(found)


def shared_mapping(name: str, whole: dict[str, Any]) -> dict[str, Any]:
    """Return a mapping that other hosts have too."""
    found = _SharedMapping(whole)
    found.name = name
    found.whole = whole
    return found if len(whole) > SHORT else whole


class Store:
    """The shared values of an inventory, and the references to them."""

    def __init__(self) -> None:
        self._wholes: dict[str, list[Any]] = {}
        #: The value of each reference.
        self.references: dict[str, Shared] = {}

    def refer(self, value: Any) -> Any:  # noqa: ANN401 - JSON's types
        """Return a variable's value with a ``Reference`` in place of each shared part."""
        if isinstance(value, Shared):
            return self._reference(value)
        if isinstance(value, Mapping):
            return {key: self.refer(part) for key, part in value.items()}
        if isinstance(value, list | tuple):
            return [self.refer(part) for part in value]
        return value

    def value(self, name: str, variant: int = 0, without: Iterable[str] = ()) -> Any:  # noqa: ANN401
        """Return the value for the arguments of a reference.

        :raises LookupError: there is no such value.
        """
        whole = self._wholes[name][variant]
        own = tuple(without)
        return [entry for entry in whole if entry not in own] if own else whole

    def _reference(self, value: Shared) -> Reference:
        variants = self._wholes.setdefault(value.name, [])
        if value.whole not in variants:
            variants.append(value.whole)
        options = {"variant": variants.index(value.whole), "without": list(value.without)}
        more = "".join(f", {key}={given!r}" for key, given in options.items() if given)
        text = f"{{{{ lookup('b2ct.cloud.shared', {value.name!r}, site={SITE_FILE}{more}) }}}}"
        self.references[text] = value
        return Reference(text)


class Reference(str):
    """The template that stands for a shared value."""

    __slots__ = ()


#: The variable with the path of site.yml, for references.
SITE_FILE: Final = "b2ct_site_file"
#: The store of each site file that the inventory plugin has read. Ansible's workers inherit it.
STORES: Final[dict[str, Store]] = {}
