"""The API filter: passes only calls whose values oned stores exactly as the caller sent them."""

import re
from collections.abc import Callable

from . import methods, templates
from .calls import Call
from .values import CDATA_END, RejectionError, check_attribute, check_name, check_text

#: The default auth driver; oned stores only a hash of its passwords.
HASHING_DRIVER = "core"
#: A string that is safe as any kind of parameter. Clients send such extra strings, which oned
#: ignores.
_HARMLESS_TEXT = re.compile(r"(?!_)[\w.-]*", re.ASCII)


def filter_call(call: Call, driver_of: "Callable[[object], str]") -> Call:
    """Validate each string parameter by its kind; return the call with rewritten templates.

    The kinds, from ``methods.PARAMETERS``, are template, name, text and password. A password may
    contain ``]]>`` only if oned stores just its hash.

    :param driver_of: asks oned for the authentication driver of an account.
    :raises RejectionError: only an admin may make this call.
    """
    if call.method in methods.ADMIN_ONLY:
        raise RejectionError("on this site, only admins may call this method")
    kinds = methods.PARAMETERS.get(call.method, {})
    arguments = list(call.arguments)
    for position, argument in enumerate(call.arguments, 1):
        label = f"parameter {position}"
        kind = kinds.get(position)
        if kind is None or not isinstance(argument, str):
            _check_unknown(label, argument)
        elif kind == methods.TEMPLATE:
            arguments[position - 1] = _sanitized_template(call.method, argument)
        elif kind == methods.NAME:
            check_name(label, argument)
        elif kind == methods.TEXT:
            check_text(label, argument)
        elif CDATA_END in argument and _password_driver(call, driver_of) != HASHING_DRIVER:
            raise RejectionError(
                "the password has the end of a CDATA section, and the driver of this account"
                " stores it unhashed; choose another one"
            )
    return call._replace(arguments=tuple(arguments))


def _check_unknown(label: str, argument: object) -> None:
    """Refuse a parameter of unknown kind unless all of its strings are harmless.

    A harmless string is a plain word, which is safe wherever oned stores it.
    """
    for value in argument if isinstance(argument, list) else [argument]:
        if isinstance(value, str) and not _HARMLESS_TEXT.fullmatch(value):
            raise RejectionError(f"{label} is a text that the filter does not know for this method")


def _sanitized_template(method: str, text: str) -> str:
    """Validate every value in a template, and return the template in unambiguous form.

    The text is written anew, so that oned cannot parse it differently than the filter did.
    """
    template = templates.read(text)
    for path, value in templates.values(template):
        check_attribute(path, value, names_object=not method.endswith(".update"))
    return templates.write(template, as_xml=text.startswith("<"))


def _password_driver(call: Call, driver_of: "Callable[[object], str]") -> object:
    """Return the auth driver under which oned would store the call's password.

    For one.user.passwd that is the account's current driver, and for one.user.chauth the new one.
    one.user.allocate names it in its third argument, or else gets the default driver.
    """
    if call.method == "one.user.passwd":
        return driver_of(call.arguments[0])
    if call.method == "one.user.chauth":
        return call.arguments[1]
    return "".join(map(str, call.arguments[2:3])) or HASHING_DRIVER
