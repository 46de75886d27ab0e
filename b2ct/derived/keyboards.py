"""What ``site.keyboard`` becomes on each release: a console on which a login name can be typed."""

from __future__ import annotations

import functools
from importlib import resources
from typing import Final

#: For layouts without Latin letters, the keymaps of the package kbd that have both alphabets
#: (systemd's kbd-model-map).
_TWO_ALPHABET_KEYMAPS: Final = {
    "bg": "bg_bds-utf8", "bg-phonetic": "bg_pho-utf8", "by": "by", "gr": "gr", "kz": "kazakh",
    "mk": "mk-utf", "ru": "ru", "ua": "ua-utf",
}  # fmt: skip
#: CentOS 6 has only kbd's own names, and no keymaps that are made from XKB's layouts. The
#: pairs are from kbd-model-map, too.
_EL6_KEYMAPS: Final = {
    **{name: name for name in ("de", "dk", "es", "fi", "fr", "hu", "ie", "it", "nl", "no", "ro")},
    "be": "be-latin1", "br": "br-abnt2", "ca": "cf", "ch": "sg", "ch-fr": "fr_CH",
    "cz": "cz-us-qwertz", "de-nodeadkeys": "de-latin1-nodeadkeys", "ee": "et", "gb": "uk",
    "hr": "croat", "is": "is-latin1", "jp": "jp106", "kr": "ko", "latam": "la-latin1", "pl": "pl2",
    "pt": "pt-latin1", "se": "sv-latin1", "si": "slovene", "sk": "sk-qwerty", "tr": "trq",
    "us": "us", "us-dvorak": "dvorak", "us-intl": "us-acentos",
}  # fmt: skip


@functools.cache
def _non_latin_keyboards() -> frozenset[str]:
    text = resources.files("b2ct.derived").joinpath("non_latin_keyboards.txt").read_text("utf-8")
    lines = (line for line in text.splitlines() if not line.startswith("#"))
    return frozenset(name for line in lines for name in line.split())


def xkb_settings(keyboard: str) -> tuple[str, str, str]:
    """Return XKBLAYOUT, XKBVARIANT and XKBOPTIONS of Debian's /etc/default/keyboard.

    A layout without Latin letters comes second, after ``us``. Alt+Shift switches between them.
    """
    layout, _, variant = keyboard.partition("-")
    if keyboard not in _non_latin_keyboards():
        return layout, variant, ""
    return f"us,{layout}", variant and f",{variant}", "grp:alt_shift_toggle"


def el_keymap(keyboard: str, major: int) -> str | None:
    """Return the name of the console keymap on Enterprise Linux; None if CentOS 6 has none.

    EL makes its keymaps from XKB's layouts, except from those without Latin letters. Such a layout
    gets one of kbd's keymaps with both alphabets, or else ``us``.
    """
    if keyboard not in _non_latin_keyboards():
        return _EL6_KEYMAPS.get(keyboard) if major == 6 else keyboard
    layout = keyboard.partition("-")[0]
    if major == 6 and layout in ("by", "kz"):
        return "us"
    return _TWO_ALPHABET_KEYMAPS.get(keyboard) or _TWO_ALPHABET_KEYMAPS.get(layout, "us")


def keyboard_of_keymap(keymap: str) -> str | None:
    """Return the keyboard for one of kbd's own names, as old kickstarts have them; else None."""
    tables = _TWO_ALPHABET_KEYMAPS | _EL6_KEYMAPS
    return next((keyboard for keyboard, name in tables.items() if name == keymap), None)
