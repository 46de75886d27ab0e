"""Have the real libnm judge connections. Debian's own Python runs this file: it has gi.

Standard input is a JSON object of keyfiles by name, standard output what libnm says against each.
"""

import json
import sys

import gi

gi.require_version("NM", "1.0")
from gi.repository import NM, GLib  # noqa: E402 - the version comes first

FOLDER = "/etc/NetworkManager/system-connections"


def complaints(text):
    """Return why libnm refuses a keyfile, and which of its values and keys it does not take."""
    found = []

    def note(_keyfile, _connection, kind, data, _user_data):
        if kind is NM.KeyfileHandlerType.WARN:
            found.append(data.warn_get()[0])
        return False

    keyfile = GLib.KeyFile()
    keyfile.load_from_data(text, len(text.encode()), GLib.KeyFileFlags.NONE)
    try:
        connection = NM.keyfile_read(keyfile, FOLDER, NM.KeyfileHandlerFlags.NONE, note, None)
        connection.normalize()
    except GLib.Error as error:
        return [*found, error.message]
    written = NM.keyfile_write(connection, NM.KeyfileHandlerFlags.NONE, None, None)
    return found + [f"unknown: {lost}" for lost in sorted(keys(keyfile) - keys(written))]


def keys(keyfile):
    """Return all keys but the gateway, which libnm writes behind the first address."""
    return {
        f"{group}.{key}"
        for group in keyfile.get_groups()[0]
        for key in keyfile.get_keys(group)[0]
        if key != "gateway"
    }


json.dump({name: complaints(text) for name, text in json.load(sys.stdin).items()}, sys.stdout)
