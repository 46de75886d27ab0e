"""Repeats in a restored database the bans that were made after the dump."""

# ruff: noqa: S608 - statements get only numbers and hexadecimal texts

import secrets
from collections.abc import Iterator
from typing import Any
from xml.parsers.expat import ExpatError

from ...pools import BAN_TYPE, FORMAT, GATE_PREFIX
from ...user_text import UnreadableError, printable, text_of
from .database import Database, element_spans

_DOCUMENT_COLUMNS = "oid, name, body, type, uid, gid, owner_u, group_u, other_u"
#: As oned writes it (Document::to_xml), so that only oneadmin can read or change it.
_DOCUMENT = (
    "<DOCUMENT><ID>{id}</ID><UID>0</UID><GID>0</GID><UNAME>oneadmin</UNAME><GNAME>oneadmin</GNAME>"
    "<NAME>b2ct-ban</NAME><TYPE>{type}</TYPE><PERMISSIONS><OWNER_U>1</OWNER_U><OWNER_M>1</OWNER_M>"
    "<OWNER_A>0</OWNER_A><GROUP_U>0</GROUP_U><GROUP_M>0</GROUP_M><GROUP_A>0</GROUP_A>"
    "<OTHER_U>0</OTHER_U><OTHER_M>0</OTHER_M><OTHER_A>0</OTHER_A></PERMISSIONS><TEMPLATE>"
    "<FORMAT><![CDATA[{format}]]></FORMAT><NOTE><![CDATA[{note}]]></NOTE>"
    "<USER><![CDATA[{name}]]></USER></TEMPLATE></DOCUMENT>"
)


def _copied_bans(nodes: "dict[str, Any]") -> "dict[str, str]":
    """Return the note of each ban that any node has a copy of, by user name."""
    bans = {}
    for node in nodes.values():
        for name, note in node.get("bans", {}).items():
            is_storable = (name + note).isprintable() and "]]>" not in f"{name} {note}"
            if is_storable and name not in ("oneadmin", "serveradmin"):
                bans[name] = note
    return bans


def _close_account(database: Database, name: str) -> bool:
    """Disable an account and end its tokens and OneGate key; return whether that has succeeded."""
    where = f"HEX(name) = '{name.encode().hex().upper()}'"
    for user_id, text in database.texts("user_pool", where).items():
        key = f"<TOKEN_PASSWORD><![CDATA[{secrets.token_hex(16)}-banned-"
        try:
            edits = [(*span, "<ENABLED>0</ENABLED>") for span in element_spans(text, "ENABLED")]
            edits += [(*span, "") for span in element_spans(text, "LOGIN_TOKEN")]
            for start, _ in element_spans(text, "TEMPLATE", "TOKEN_PASSWORD"):
                value_start = start + len("<TOKEN_PASSWORD><![CDATA[")
                has_value = text.startswith(b"<TOKEN_PASSWORD><![CDATA[", start)
                value = text[value_start : value_start + 64].decode(errors="replace")
                if has_value and not GATE_PREFIX.match(value):
                    edits.append((start, value_start, key))
        except (ExpatError, UnreadableError):
            return False
        if not database.edit("user_pool", user_id, text, edits):
            return False
    return True


def repeat_bans(database: Database, nodes: "dict[str, Any]") -> "Iterator[str]":
    """Queue each ban that the nodes know and the database lacks; yield a line about each."""
    bans = _copied_bans(nodes)
    if not bans:
        return
    documents, _ = database.objects("document_pool", f"type = {BAN_TYPE} AND uid = 0")
    for document in documents.values():
        if document.find("TEMPLATE/LISTED") is None:
            bans.pop(text_of(document, "TEMPLATE/USER"), None)
    counter = database.query("SELECT last_oid FROM pool_control WHERE tablename = 'document_pool'")
    document_id = int(counter[0][0]) if counter else -1
    for name, note in sorted(bans.items()):
        document_id += 1
        body = _DOCUMENT.format(id=document_id, type=BAN_TYPE, format=FORMAT, note=note, name=name)
        values = f"{document_id}, 'b2ct-ban', {database.literal(body)}, {BAN_TYPE}, 0, 0, 1, 0, 0"
        database.changes += [
            f"INSERT INTO document_pool ({_DOCUMENT_COLUMNS}) VALUES ({values})",
            f"REPLACE INTO pool_control VALUES ('document_pool', {document_id})",
        ]
        if _close_account(database, name):
            yield f"{printable(name)} was banned after the dump, and stays banned"
        else:
            yield f"{printable(name)} was banned after the dump, but is ENABLED: run b2ct user ban"
