"""The interface that the scaler needs from a remote cloud."""

from abc import ABC, abstractmethod
from typing import Any, NamedTuple

from ...client import OneError

API_TIMEOUT_S = 30
#: States of a remote VM: it has no host yet; it starts or runs; it is off, or has failed.
VM_PENDING = "waits"
VM_RUNNING = "runs"
VM_OFF = "is off"


class ListedVm(NamedTuple):
    """One of the site's VMs, as a remote cloud lists it.

    ``ident`` is its ID in that cloud, and ``token`` identifies the launch that created it.
    """

    ident: str
    token: str
    state: str


class NotStartedError(OneError):
    """A launch has failed, and it is certain that no VM was created."""


class CloudFullError(NotStartedError):
    """The cloud has no capacity left, or the site's quota is used up."""


class RemoteCloud(ABC):
    """An account in a remote cloud. Each method raises ``OneError`` on failure.

    ``mark`` is the label by which the site recognizes its own VMs there.
    """

    def __init__(self, settings: "dict[str, Any]") -> None:
        self.settings = settings
        self.mark: str = settings["mark"]  # novermin

    @abstractmethod
    def list_vms(self) -> "list[ListedVm]":
        """Return all VMs that carry the site's label (``mark``) and are not terminating.

        Never return a partial list.
        """

    @abstractmethod
    def check(self) -> None:
        """Check that everything that a launch needs exists, without launching a VM."""

    @abstractmethod
    def start(self, token: str, user_data: bytes) -> None:
        """Launch a VM that terminates when it is off.

        From its first moment, it must carry the site's label (``mark``) and the ``token`` that
        identifies this launch.
        """

    @abstractmethod
    def remove(self, vm_id: str) -> None:
        """Terminate a VM immediately."""
