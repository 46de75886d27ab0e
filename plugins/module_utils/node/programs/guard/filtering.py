"""The filter: passes on only those calls with which oned stores what the caller has asked for."""

import re
from collections.abc import Callable

from . import methods, templates
from .calls import Call
from .values import CDATA_END, ObjectionError, check_attribute, check_name, check_text

#: oned stores only a hash of the passwords of this driver, which is also its default.
HASHING_DRIVER = "core"
#: Such a text is safe as a parameter of any kind. Clients send some that oned ignores.
_WORD = re.compile(r"(?!_)[\w.-]*", re.ASCII)


def filtered(call: Call, driver_of: "Callable[[object], str]") -> Call:
    """Return the call with its templates written anew.

    :param driver_of: asks oned for the authentication driver of an account.
    :raises ObjectionError: only an admin may make this call.
    """
    if call.method in methods.FOR_ADMINS:
        raise ObjectionError("on this site, only admins may call this method")
    kinds = methods.PARAMETERS.get(call.method, {})
    arguments = list(call.arguments)
    for position, argument in enumerate(call.arguments, 1):
        what = f"parameter {position}"
        kind = kinds.get(position)
        if kind is None or not isinstance(argument, str):
            _check_unknown(what, argument)
        elif kind == methods.TEMPLATE:
            arguments[position - 1] = _template(call.method, argument)
        elif kind == methods.NAME:
            check_name(what, argument)
        elif kind == methods.TEXT:
            check_text(what, argument)
        elif CDATA_END in argument and _driver(call, driver_of) != HASHING_DRIVER:
            raise ObjectionError(
                "the password has the end of a CDATA section, and the driver of this account"
                " stores it unhashed; choose another one"
            )
    return call._replace(arguments=tuple(arguments))


def _check_unknown(what: str, argument: object) -> None:
    for value in argument if isinstance(argument, list) else [argument]:
        if isinstance(value, str) and not _WORD.fullmatch(value):
            raise ObjectionError(f"{what} is a text that the filter does not know for this method")


def _template(method: str, text: str) -> str:
    template = templates.read(text)
    for path, value in templates.values(template):
        check_attribute(path, value, names_object=not method.endswith(".update"))
    return templates.write(template, as_xml=text.startswith("<"))


def _driver(call: Call, driver_of: "Callable[[object], str]") -> object:
    """Return the driver with which the call would store its password."""
    if call.method == "one.user.passwd":
        return driver_of(call.arguments[0])
    if call.method == "one.user.chauth":
        return call.arguments[1]
    return "".join(map(str, call.arguments[2:3])) or HASHING_DRIVER
