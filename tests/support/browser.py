"""Chromium, driven over the WebDriver protocol, as a user who trusts one more authority."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import requests

from tests.support.waiting import FAR_S

_FLAGS = ("--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync",
          "--disable-background-networking", "--disable-component-update",
          "--window-size=1600,900")  # fmt: skip


def _ask(url: str, /, **body: object) -> Any:
    answer = requests.post(url, json=body, timeout=FAR_S)
    assert answer.ok, answer.text[:1000]
    return answer.json()["value"]


@dataclass(frozen=True)
class Browser:
    """One window. It waits for the elements that a selector names."""

    session: str

    def open(self, url: str) -> None:
        _ask(f"{self.session}/url", url=url)

    def _element(self, selector: str) -> str:
        (ident,) = _ask(f"{self.session}/element", using="css selector", value=selector).values()
        return f"{self.session}/element/{ident}"

    def type(self, selector: str, text: str) -> None:
        _ask(f"{self._element(selector)}/value", text=text)

    def click(self, selector: str) -> None:
        _ask(f"{self._element(selector)}/click")

    def fetch(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Make a request as the page does; return its status, and its JSON if it has any."""
        script = """const [method, path, body] = arguments
            const headers = {"Content-Type": "application/json"}
            return fetch(path, {method, headers, body: body && JSON.stringify(body)})
                .then(async answer => [answer.status, await answer.json().catch(() => null)])"""
        return tuple(_ask(f"{self.session}/execute/sync", script=script, args=[method, path, body]))

    def cookie(self, name: str) -> str:
        return requests.get(f"{self.session}/cookie/{name}", timeout=FAR_S).json()["value"]["value"]

    @property
    def text(self) -> str:
        """What the page shows."""
        script = "return document.body.innerText"
        return _ask(f"{self.session}/execute/sync", script=script, args=[])


@contextmanager
def chromium(home: Path, authority: Path) -> Iterator[Browser]:
    """Start a browser with an empty profile in ``home``."""
    store = home / ".pki/nssdb"
    store.mkdir(parents=True)
    certutil = ["certutil", "-d", f"sql:{store}"]
    subprocess.run([*certutil, "-N", "--empty-password"], check=True)
    subprocess.run([*certutil, "-A", "-t", "C,,", "-n", "site", "-i", authority], check=True)
    flags = [*_FLAGS, f"--user-data-dir={home}/profile"]
    if os.geteuid() == 0:
        flags.append("--no-sandbox")
    wishes = {"goog:chromeOptions": {"args": flags}, "timeouts": {"implicit": 120_000}}
    environment = os.environ | {"HOME": str(home)}
    with subprocess.Popen(
        ["chromedriver", "--port=0"], stdout=subprocess.PIPE, text=True, env=environment
    ) as driver:
        try:
            assert driver.stdout is not None
            started = (re.search(r"successfully on port (\d+)", line) for line in driver.stdout)
            url = f"http://127.0.0.1:{next(filter(None, started))[1]}/session"
            session = f"{url}/{_ask(url, capabilities={'alwaysMatch': wishes})['sessionId']}"
            try:
                yield Browser(session)
            finally:
                requests.delete(session, timeout=FAR_S)
        finally:
            driver.terminate()
