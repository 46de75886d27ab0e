"""What the keeper needs of a cloud."""

from abc import ABC, abstractmethod
from typing import Any, NamedTuple

from ...client import OneError

ANSWER_S = 30
#: States of a machine: it has no host yet; it starts or runs; it is off, or has failed.
WAITS = "waits"
RUNS = "runs"
IS_OFF = "is off"


class Found(NamedTuple):
    """A machine with the site's mark. ``token`` names the start that has made it."""

    ident: str
    token: str
    state: str


class NotStartedError(OneError):
    """It is certain that no machine was made."""


class FullError(NotStartedError):
    """The cloud, or the site's quota in it, has no room."""


class Cloud(ABC):
    """An account in another cloud. Each method raises ``OneError``."""

    def __init__(self, settings: "dict[str, Any]") -> None:
        self.settings = settings
        self.mark: str = settings["mark"]  # novermin

    @abstractmethod
    def machines(self) -> "list[Found]":
        """Return all machines with the mark that are not on their way out; never only some."""

    @abstractmethod
    def check(self) -> None:
        """Look for what a start needs, and start nothing."""

    @abstractmethod
    def start(self, token: str, user_data: bytes) -> None:
        """Make a machine that has mark and token from its first moment, and ends when it is off."""

    @abstractmethod
    def remove(self, ident: str) -> None:
        """End a machine at once."""
