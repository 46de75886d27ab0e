"""Sends mail to a single plain address; no other user-supplied text goes into a header."""

import contextlib
import re
import smtplib
import ssl
from collections.abc import Iterator
from email.message import EmailMessage
from email.utils import formatdate, make_msgid
from typing import Any

from .user_text import printable

_PLAIN_ADDRESS = re.compile(r"[\w+='-]+(\.[\w+='-]+)*@[\w-]+(\.[\w-]+)*", re.ASCII)
#: The port for implicit TLS, without STARTTLS (RFC 8314).
TLS_PORT = 465


def is_plain_address(address: str) -> bool:
    """Return whether a string is exactly one bare mail address, within RFC 5321's length."""
    return len(address) <= 254 and bool(_PLAIN_ADDRESS.fullmatch(address))


class Mailer:
    """A client of the site's SMTP server. Every failure raises an ``OSError``.

    :param settings: ``server`` as ``HOST:PORT``, ``tls``, ``sender``, and optionally ``user``.
    """

    def __init__(self, settings: "dict[str, Any]", password: str) -> None:
        self._settings = settings
        self._password = password

    @contextlib.contextmanager
    def _smtp_session(self) -> "Iterator[smtplib.SMTP]":
        """Connect to the SMTP server, with TLS and authentication as configured."""
        host, _, port = self._settings["server"].rpartition(":")
        host = host.strip("[]")
        implicit_tls = int(port) == TLS_PORT
        with (
            smtplib.SMTP_SSL(host, int(port), timeout=30, context=ssl.create_default_context())
            if implicit_tls
            else smtplib.SMTP(host, int(port), timeout=30)
        ) as server:
            if self._settings["tls"] and not implicit_tls:
                server.starttls(context=ssl.create_default_context())
            server.ehlo_or_helo_if_needed()
            if self._settings.get("user"):
                if re.search(r"[^ -~]", self._password):
                    raise OSError("vault_mail_password must consist of ASCII characters")
                server.login(self._settings["user"], self._password)
            yield server

    def check(self) -> None:
        """Check that the server accepts the credentials and the sender; send nothing."""
        with self._smtp_session() as server:
            code, answer = server.mail(self._settings["sender"])
            if code != 250:
                raise smtplib.SMTPResponseException(code, answer)

    def send(self, recipient: str, subject: str, text: str) -> None:
        """Send a mail. Only ``text`` may contain user-supplied content."""
        if not is_plain_address(recipient):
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
        with self._smtp_session() as server:
            server.send_message(message, to_addrs=[recipient])
