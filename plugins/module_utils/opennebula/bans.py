"""How `b2ct user ban` marks a user, so that no deployment enables the account again."""

from __future__ import annotations

from xml.etree.ElementTree import Element

#: The attribute of the user that says when and why.
BANNED = "B2CT_BANNED"


def ban_note(user: Element) -> str:
    """Return the text of the mark. Users can write it themselves, so it may be anything."""
    text = user.findtext(f"TEMPLATE/{BANNED}", "").strip()
    return "".join(letter if letter.isprintable() else "?" for letter in text)


def is_banned(user: Element) -> bool:
    """Whether a user is both marked and disabled."""
    return bool(ban_note(user)) and user.findtext("ENABLED") == "0"
