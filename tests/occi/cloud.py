"""A small cloud for one user of rOCCI-server, in a real oned or in its double."""

from __future__ import annotations

import re
import time
import uuid
from pathlib import Path
from typing import Any
from xmlrpc.client import ServerProxy

ROOT = Path(__file__).parents[2]


class Cloud:
    """Everything has a name of its own, and is removed at the end: the oned may be in use."""

    def __init__(self, endpoint: str, login: str) -> None:
        self.endpoint = endpoint
        self.login = login
        self._server = ServerProxy(endpoint)
        self._made: list[tuple[str, int]] = []
        self.user = name = f"occi-{uuid.uuid4().hex[:8]}"
        cluster = self._make("cluster", name)
        self._make("host", name, "dummy", "dummy", cluster)
        datastore = f'NAME="{name}"\nDS_MAD="dummy"\nTM_MAD="dummy"\nDISK_TYPE=FILE'
        images = self._make("datastore", datastore, cluster)
        system = f'NAME="{name}-system"\nTYPE=SYSTEM_DS\nTM_MAD="dummy"'
        self._make("datastore", system, cluster)
        card = 'VN_MAD="dummy"\nBRIDGE="br0"\nAR=[TYPE="IP4",IP="10.1.0.10",SIZE="9"]'
        network = self._make("vn", f'NAME="{name}"\n{card}', cluster)
        self._make("user", name, "secret", "", [1])
        self.user_in_two_groups = f"{name}-2"
        self._make("user", self.user_in_two_groups, "secret", "", [1, self._make("group", name)])
        while not int(re.findall("<FREE_MB>(.*?)<", self.call("datastore.info", images))[0]):
            time.sleep(1)
        image = self._make("image", f'NAME="{name}"\nPATH="/etc/passwd"\nTYPE=OS\nSIZE=100', images)
        parts = f"DISK=[IMAGE_ID={image}]\nNIC=[NETWORK_ID={network}]"
        parts += '\nCONTEXT=[NETWORK="YES", SSH_PUBLIC_KEY="$USER[SSH_PUBLIC_KEY]"]'
        self.template = self._make("template", f'NAME="{name}"\nCPU=1\nMEMORY=512\n{parts}')
        self.call("template.chown", self.template, -1, 1)
        for kind, number in (("vn", network), ("image", image), ("template", self.template)):
            self.call(f"{kind}.chmod", number, -1, -1, -1, 1, 0, 0, 1, 0, 0)

    def call(self, method: str, *arguments: Any, login: str | None = None) -> Any:
        done, answer, *_ = getattr(self._server, f"one.{method}")(login or self.login, *arguments)
        assert done, f"{method}: {answer}"
        return answer

    def _make(self, kind: str, *arguments: Any) -> int:
        number: int = self.call(f"{kind}.allocate", *arguments)
        self._made.append((kind, number))
        return number

    def remove(self) -> None:
        """Remove everything, the newest first; images go a while after they are told to."""
        for kind, number in reversed(self._made):
            for _ in range(60):
                done, *_ = getattr(self._server, f"one.{kind}.delete")(self.login, number)
                if done:
                    break
                time.sleep(1)
            else:
                raise AssertionError(f"{kind} {number} cannot be removed")


def request_of_the_how_to(cloud: Cloud) -> str:
    page = (ROOT / "docs/core/set-up-rocci.md").read_text()
    request = page.split("```text\n")[1].partition("```")[0]
    return request.replace("Category: 6;", f"Category: {cloud.template};")
