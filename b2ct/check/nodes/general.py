"""Rules about the site's time zone, keyboard, language and admins."""

from __future__ import annotations

import functools
from importlib import resources
from typing import Final

from b2ct.check.nodes.time_zones import current_time_zone, nearest_time_zone, time_zone_for
from b2ct.check.report import RELEASE_PATHS, Report
from b2ct.derived.keyboards import el_keymap, keyboard_of_keymap
from b2ct.model import Release
from b2ct.model.nodes.public_keys import parse_public_key
from b2ct.shared.suggest import did_you_mean, nearest

#: Languages whose layouts have a country's name.
_LAYOUT_BY_LANGUAGE: Final = {"sv": "se", "en": "us"}


def _data_file_lines(name: str) -> list[str]:
    """Return the lines of a file in ``b2ct/check/data``, without the comment lines."""
    text = resources.files("b2ct.check").joinpath("data", name).read_text("utf-8")
    return [line for line in text.splitlines() if not line.startswith("#")]


@functools.cache
def keyboards() -> frozenset[str]:
    """Return all keyboard names of xkeyboard-config: ``layout`` or ``layout-variant``."""
    names = set()
    for line in _data_file_lines("keyboards.txt"):
        layout, *variants = line.split()
        names.add(layout)
        names.update(f"{layout}-{variant}" for variant in variants)
    return frozenset(names)


@functools.cache
def locales() -> frozenset[str]:
    """Return every UTF-8 locale of the C library, without its ending ``.UTF-8``."""
    return frozenset(_data_file_lines("locales.txt"))


def _lacks(release: Release, name: str) -> bool:
    """Return whether a release lacks a keyboard or a locale that other releases have."""
    rows = (line.split() for line in _data_file_lines("lacking.txt"))
    return any(name in names for group, *names in rows if group == release.group)


def _has_keyboard(release: Release, name: str) -> bool:
    if release.group == "el6":
        return el_keymap(name, release.major) is not None
    return not _lacks(release, name)


def _layout_meant_by(name: str) -> str | None:
    """Return the layout for a language's code, or for a console keymap such as uk or de-latin1."""
    if layout := _LAYOUT_BY_LANGUAGE.get(name) or keyboard_of_keymap(name):
        return layout
    layout = name.partition("-latin")[0]
    return layout if layout in keyboards() else None


def check_timezone(report: Report) -> None:
    """Check that the time zone is in the IANA database, under a name that each release has."""
    path = ("site", "timezone")
    zone = report.site.site.timezone
    if current_time_zone(zone) is None:
        suggestion = nearest_time_zone(zone)
        report.problem(
            path,
            f"{zone!r} is not a time zone",
            f"did you mean {suggestion!r}?"
            if suggestion
            else "write one like Europe/Rome or Etc/UTC",
        )
        return
    for release in report.site.releases:
        name = time_zone_for(zone, release)
        if name != zone:
            suits_all = all(time_zone_for(name, other) == name for other in report.site.releases)
            report.install_fault(
                path,
                f"{release.title} knows the zone {zone!r} under another name",
                f"write {name if suits_all else 'Etc/UTC'}",
                depends_on=RELEASE_PATHS,
            )
            return


def check_keyboard(report: Report) -> None:
    """Check that each release has the keyboard layout."""
    name = report.site.site.keyboard
    if name not in keyboards():
        x_layout = _layout_meant_by(name)
        hint = f"did you mean {x_layout!r}?" if x_layout else did_you_mean(name, keyboards())
        report.problem(
            ("site", "keyboard"),
            f"{name!r} is not a known keyboard",
            hint or "write a layout such as us, it or de-nodeadkeys",
        )
        return
    releases = report.site.releases
    if lacking := [release.title for release in releases if not _has_keyboard(release, name)]:
        layout = name.partition("-")[0]
        suits_all = all(_has_keyboard(release, layout) for release in releases)
        report.install_fault(
            ("site", "keyboard"),
            f"{lacking[0]} lacks the keyboard {name!r}",
            f"write {layout if suits_all else 'us'}",
            depends_on=RELEASE_PATHS,
        )


def check_language(report: Report) -> None:
    """Check that each release's C library has the locale."""
    name = report.site.site.language
    base_name = name.replace(".UTF-8", "")
    if base_name not in locales():
        suggestion = nearest(base_name, locales())
        suggested_locale = (
            suggestion.replace("@", ".UTF-8@")
            if suggestion and "@" in suggestion
            else f"{suggestion}.UTF-8"
        )
        report.problem(
            ("site", "language"),
            f"{name!r} is not a known locale",
            f"did you mean {suggested_locale!r}?" if suggestion else "write one like en_US.UTF-8",
        )
    elif lacking := [
        release.title for release in report.site.releases if _lacks(release, base_name)
    ]:
        report.install_fault(
            ("site", "language"),
            f"{lacking[0]} lacks the locale {name!r}",
            "write another, such as en_US.UTF-8",
            depends_on=RELEASE_PATHS,
        )


def check_admins(report: Report) -> None:
    """Check that admins have distinct names that are not system accounts, and valid keys."""
    system_accounts = set(_data_file_lines("accounts.txt"))
    position_by_name: dict[str, int] = {}
    for position, admin in enumerate(report.site.site.admins):
        path = ("site", "admins", position, "name")
        if admin.name in position_by_name:
            line = report.line(("site", "admins", position_by_name[admin.name], "name"))
            report.problem(
                path,
                f"{admin.name!r} is already an admin, on line {line}",
                "put all ssh keys of one person in one entry",
            )
        elif admin.name in system_accounts:
            report.problem(path, f"{admin.name!r} is a system account", "choose another login name")
        position_by_name.setdefault(admin.name, position)
        _check_ssh_keys(report, position)


def _check_ssh_keys(report: Report, admin_index: int) -> None:
    """Check an admin's SSH keys: no duplicates, no short RSA keys, and one for old releases."""
    index_by_blob: dict[str, int] = {}
    for key_index, key in enumerate(report.site.site.admins[admin_index].ssh_keys):
        path = ("site", "admins", admin_index, "ssh_keys", key_index)
        blob = parse_public_key(key).body
        if blob in index_by_blob:
            report.problem(
                path,
                f"the same key as number {index_by_blob[blob] + 1} of this admin",
                "remove one",
            )
        index_by_blob.setdefault(blob, key_index)
        bits = _rsa_bits(key)
        if bits is not None and bits < 2048:
            report.problem(
                path,
                f"an RSA key of {bits} bits, which sshd of EL 9 and later refuses",
                "create a new one with: ssh-keygen -t ed25519",
            )
    _check_legacy_key_types(report, admin_index)


def _check_legacy_key_types(report: Report, admin_index: int) -> None:
    """Check that each legacy release supports at least one of an admin's SSH key types."""
    # OpenSSH learnt ed25519 in 6.5 and security keys in 8.2; CentOS 6 has 5.3, CentOS 7 has 7.4.
    key_types = {
        parse_public_key(key).type for key in report.site.site.admins[admin_index].ssh_keys
    }
    for release in report.site.releases:
        if not release.legacy:
            continue
        unsupported = {key_type for key_type in key_types if key_type.startswith("sk-")}
        if release.major == 6:
            unsupported |= key_types & {"ssh-ed25519"}
        if unsupported == key_types:
            report.problem(
                ("site", "admins", admin_index, "ssh_keys"),
                f"{release.title} understands none of these keys",
                "add an RSA key of 3072 bits for it",
                depends_on=[("nodes",), ("install", "release")],
            )


def _rsa_bits(key: str) -> int | None:
    """Return the size of an RSA public key in bits, or None for another key type."""
    parsed = parse_public_key(key)
    if parsed.type != "ssh-rsa":
        return None
    parts = parsed.strings  # type, exponent, modulus
    return int.from_bytes(parts[2], "big").bit_length() if len(parts) > 2 else 0
