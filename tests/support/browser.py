"""Drive a headless Chromium over the WebDriver protocol, with one additional trusted CA."""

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

from tests.support.waiting import LONG_TIMEOUT_S

_CHROMIUM_FLAGS = ("--headless", "--disable-gpu", "--disable-quic", "--no-first-run",
                   "--disable-sync",
                   "--disable-background-networking", "--disable-component-update",
                   "--window-size=1600,900")  # fmt: skip


def _webdriver_post(url: str, /, **body: object) -> Any:
    """Send a WebDriver command, and return the response's value."""
    response = requests.post(url, json=body, timeout=LONG_TIMEOUT_S)
    assert response.ok, response.text[:1000]
    return response.json()["value"]


@dataclass(frozen=True)
class Browser:
    """One browser window. Its methods wait for the element that a CSS selector matches."""

    session: str

    def open(self, url: str) -> None:
        _webdriver_post(f"{self.session}/url", url=url)

    def _element(self, selector: str) -> str:
        """Find an element, and return its WebDriver URL."""
        (element_id,) = _webdriver_post(
            f"{self.session}/element", using="css selector", value=selector
        ).values()
        return f"{self.session}/element/{element_id}"

    def type(self, selector: str, text: str) -> None:
        _webdriver_post(f"{self._element(selector)}/value", text=text)

    def click(self, selector: str) -> None:
        _webdriver_post(f"{self._element(selector)}/click")

    def fetch(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Send a request from the page; return the status, and the JSON body or None."""
        script = """const [method, path, body] = arguments
            const headers = {"Content-Type": "application/json"}
            return fetch(path, {method, headers, body: body && JSON.stringify(body)})
                .then(async answer => [answer.status, await answer.json().catch(() => null)])"""
        return tuple(
            _webdriver_post(
                f"{self.session}/execute/sync", script=script, args=[method, path, body]
            )
        )

    def cookie(self, name: str) -> str:
        return requests.get(f"{self.session}/cookie/{name}", timeout=LONG_TIMEOUT_S).json()[
            "value"
        ]["value"]

    @property
    def text(self) -> str:
        """The visible text of the page."""
        script = "return document.body.innerText"
        return _webdriver_post(f"{self.session}/execute/sync", script=script, args=[])


@contextmanager
def chromium(home: Path, ca_file: Path) -> Iterator[Browser]:
    """Start a browser with an empty profile in ``home``, which trusts the CA in ``ca_file``."""
    nss_db = home / ".pki/nssdb"
    nss_db.mkdir(parents=True)
    certutil = ["certutil", "-d", f"sql:{nss_db}"]
    subprocess.run([*certutil, "-N", "--empty-password"], check=True)
    subprocess.run([*certutil, "-A", "-t", "C,,", "-n", "site", "-i", ca_file], check=True)
    flags = [*_CHROMIUM_FLAGS, f"--user-data-dir={home}/profile"]
    if os.geteuid() == 0:
        flags.append("--no-sandbox")
    capabilities = {"goog:chromeOptions": {"args": flags}, "timeouts": {"implicit": 120_000}}
    environment = os.environ | {"HOME": str(home)}
    with subprocess.Popen(
        ["chromedriver", "--port=0"], stdout=subprocess.PIPE, text=True, env=environment
    ) as driver:
        try:
            assert driver.stdout is not None
            port_matches = (
                re.search(r"successfully on port (\d+)", line) for line in driver.stdout
            )
            url = f"http://127.0.0.1:{next(filter(None, port_matches))[1]}/session"
            created = _webdriver_post(url, capabilities={"alwaysMatch": capabilities})
            session = f"{url}/{created['sessionId']}"
            try:
                yield Browser(session)
            finally:
                requests.delete(session, timeout=LONG_TIMEOUT_S)
        finally:
            driver.terminate()
