"""Sending mail: to one plain address, and with no other text of a user in a header."""

import contextlib
import re
import smtplib
import ssl
from collections.abc import Iterator
from email.message import EmailMessage
from email.utils import formatdate, make_msgid
from typing import Any

from .user_text import printable

_PLAIN = re.compile(r"[\w+='-]+(\.[\w+='-]+)*@[\w-]+(\.[\w-]+)*", re.ASCII)
#: Here TLS begins at once, without STARTTLS (RFC 8314).
TLS_PORT = 465


def is_plain(address: str) -> bool:
    """Return whether a text is one address and nothing else, short enough for RFC 5321."""
    return len(address) <= 254 and bool(_PLAIN.fullmatch(address))


class Mailer:
    """The site's mail server. Each failure is an ``OSError``.

    :param settings: ``server`` as ``HOST:PORT``, ``tls``, ``sender``, and optionally ``user``.
    """

    def __init__(self, settings: "dict[str, Any]", password: str) -> None:
        self._settings = settings
        self._password = password

    @contextlib.contextmanager
    def _server(self) -> "Iterator[smtplib.SMTP]":
        host, _, port = self._settings["server"].rpartition(":")
        host = host.strip("[]")
        at_once = int(port) == TLS_PORT
        with (
            smtplib.SMTP_SSL(host, int(port), timeout=30, context=ssl.create_default_context())
            if at_once
            else smtplib.SMTP(host, int(port), timeout=30)
        ) as server:
            if self._settings["tls"] and not at_once:
                server.starttls(context=ssl.create_default_context())
            server.ehlo_or_helo_if_needed()
            if self._settings.get("user"):
                if re.search(r"[^ -~]", self._password):
                    raise OSError("vault_mail_password must consist of ASCII characters")
                server.login(self._settings["user"], self._password)
            yield server

    def check(self) -> None:
        """Try the login and the sender, and send nothing."""
        with self._server() as server:
            code, answer = server.mail(self._settings["sender"])
            if code != 250:
                raise smtplib.SMTPResponseException(code, answer)

    def send(self, recipient: str, subject: str, text: str) -> None:
        """Send a mail. Only ``text`` may quote a user."""
        if not is_plain(recipient):
            raise OSError(f"{printable(recipient, 80)} is not one plain address")
        message = EmailMessage()
        sender = self._settings["sender"]
        message["From"] = sender
        message["To"] = recipient
        message["Subject"] = subject
        message["Date"] = formatdate(localtime=True)
        message["Message-ID"] = make_msgid(domain=sender.partition("@")[2])
        message["Auto-Submitted"] = "auto-generated"
        message.set_content("\n".join(map(printable, text.split("\n"))), cte="quoted-printable")
        with self._server() as server:
            server.send_message(message, to_addrs=[recipient])
