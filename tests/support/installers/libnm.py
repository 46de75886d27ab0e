"""Validate NetworkManager keyfiles with the real libnm. Run it with Debian's Python, for gi.

Standard input is a JSON object of keyfiles by name; standard output has libnm's errors for each.
"""

import json
import sys

import gi

gi.require_version("NM", "1.0")
from gi.repository import NM, GLib  # noqa: E402 - the version comes first

FOLDER = "/etc/NetworkManager/system-connections"


def keyfile_errors(text):
    """Return libnm's errors and warnings for a keyfile, and the keys that libnm drops."""
    warnings = []

    def collect_warning(_keyfile, _connection, kind, data, _user_data):
        if kind is NM.KeyfileHandlerType.WARN:
            warnings.append(data.warn_get()[0])
        return False

    keyfile = GLib.KeyFile()
    keyfile.load_from_data(text, len(text.encode()), GLib.KeyFileFlags.NONE)
    try:
        connection = NM.keyfile_read(
            keyfile, FOLDER, NM.KeyfileHandlerFlags.NONE, collect_warning, None
        )
        connection.normalize()
    except GLib.Error as error:
        return [*warnings, error.message]
    rewritten = NM.keyfile_write(connection, NM.KeyfileHandlerFlags.NONE, None, None)
    return warnings + [
        f"unknown: {dropped_key}"
        for dropped_key in sorted(keyfile_keys(keyfile) - keyfile_keys(rewritten))
    ]


def keyfile_keys(keyfile):
    """Return the ``group.key`` name of every setting in a keyfile, except the gateway.

    libnm writes the gateway as part of the first address, so it would look as if it had been
    dropped.
    """
    return {
        f"{group}.{key}"
        for group in keyfile.get_groups()[0]
        for key in keyfile.get_keys(group)[0]
        if key != "gateway"
    }


json.dump({name: keyfile_errors(text) for name, text in json.load(sys.stdin).items()}, sys.stdout)
