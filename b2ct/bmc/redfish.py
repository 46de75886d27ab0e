"""One server as its management board shows it: identity, power, virtual CD and next boot."""

from __future__ import annotations

import contextlib
import hashlib
import logging
import re
import socket
import ssl
import time
from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import sushy
from sushy import exceptions
from sushy.auth import SessionOrBasicAuth
from sushy.connector import Connector
from urllib3.util.ssl_ import create_urllib3_context

from b2ct.bmc import idrac
from b2ct.bmc.serve import is_served_address
from b2ct.errors import B2ctError
from b2ct.model import ResolvedNode, Site
from b2ct.model.nodes.bmc import ResolvedBoard
from b2ct.vendor.logged_http import LoggedAdapter

CONNECT_S: Final = 10.0
#: Some boards answer an insertion only when they have downloaded the whole ISO.
ANSWER_S: Final = 300.0
RETRY_PAUSE_S: Final = 2.0
_LOOKS_AFTER_EJECTING: Final = 15
_CD_DRIVES: Final = {sushy.VirtualMediaType.CD, sushy.VirtualMediaType.DVD}
_CD_SOURCES: Final = {sushy.BootSource.CD, sushy.BootSource.USB_CD}

# Without a handler, Python prints sushy's warnings; what matters of them is in its errors.
logging.getLogger("sushy").addHandler(logging.NullHandler())


class _Pinned(LoggedAdapter):
    """Accepts one certificate only, before anything is sent."""

    def __init__(self, fingerprint: str) -> None:
        self._fingerprint = fingerprint
        super().__init__()

    def init_poolmanager(self, *args: Any, **kwargs: Any) -> None:  # noqa: ANN401 - as in requests
        # Without a context, urllib3 loads all of the system's CAs for each request.
        kwargs["ssl_context"] = create_urllib3_context(cert_reqs=ssl.CERT_NONE)
        super().init_poolmanager(*args, assert_fingerprint=self._fingerprint, **kwargs)


class _Connector(Connector):  # type: ignore[misc] # sushy is untyped
    """Talks to the board itself, only over verified TLS, wherever its answers point."""

    def __init__(self, board: ResolvedBoard, folder: Path) -> None:
        verify: bool | str = ssl.get_default_verify_paths().cafile or True
        if board.authority:
            verify = str(folder / board.authority)
            try:
                ssl.create_default_context(cafile=verify)
            except OSError:
                raise B2ctError(
                    f"{verify} is not a readable file with certificates in PEM form",
                    "correct board.authority in site.yml",
                ) from None
        super().__init__(
            board.url,
            verify=False if board.fingerprint else verify,
            server_side_retries=3,
            server_side_retries_delay=RETRY_PAUSE_S,
            default_request_timeout=ANSWER_S,
            connect_timeout=CONNECT_S,
        )
        self._session.trust_env = False  # no proxy, no .netrc
        del self._session.adapters["http://"]
        adapter = _Pinned(board.fingerprint) if board.fingerprint else LoggedAdapter()
        self._session.mount("https://", adapter)


class Server:
    """A node on its board. All methods raise :class:`B2ctError` if the board does not do it."""

    def __init__(self, board: ResolvedBoard, system: Any, connector: Connector) -> None:  # noqa: ANN401 - of sushy
        self._board = board
        self._system = system
        self._connector = connector
        #: Set by :meth:`demand_virtual_cd`.
        self._idrac: idrac.Idrac10 | None = None
        #: Whether the CD was chosen for a start that has not been seen yet.
        self._cd_chosen = False
        #: The drives that were asked to take the ISO.
        self._used: list[Any] = []

    def is_off(self) -> bool:
        """Return whether the server has no power; not so if the board does not tell."""
        with _explained(self._board, "tell the state of the power"):
            self._system.refresh()
            off = self._system.power_state is sushy.PowerState.OFF
        if not off:
            self._cd_chosen = False
        return off

    def demand_virtual_cd(self) -> None:
        """Raise an error unless the server can start from a virtual CD that nobody else uses."""
        with _explained(self._board, "list its virtual drives"):
            drives = self._drives()
            if not drives or not _CD_SOURCES & self._system.get_allowed_system_boot_source_values():
                raise B2ctError(
                    "its BMC offers no virtual CD to boot from",
                    "some BMCs need a licence for it; or install from a USB key",
                )
            self._idrac = idrac.idrac_10(self._system, self._connector)
        for drive in drives:
            if drive.inserted and not is_served_address(drive.image or ""):
                # Its address may have a password in it.
                name = drive.image_name or drive.image or "a medium"
                raise B2ctError(
                    f"its virtual drive {drive.identity} holds {name.rpartition('/')[2]}",
                    "eject it on the BMC, if nobody needs it",
                )

    def _drives(self) -> list[Any]:
        """Return the CD drives: newer boards have them at the system, older ones at the manager."""
        try:
            places = [self._system.virtual_media]
        except exceptions.MissingAttributeError:
            places = []
            with contextlib.suppress(exceptions.MissingAttributeError):
                managers = self._system.managers
                places = [one.virtual_media for one in managers if "VirtualMedia" in one.json]
        drives = [drive for place in places for drive in place.get_members()]
        for drive in drives:
            drive.refresh()
        return [drive for drive in drives if _CD_DRIVES & set(drive.media_types)]

    def insert(self, address: str) -> None:
        """Ask the first drive that can to take an ISO, and eject what a killed run has left."""
        with _explained(self._board, "insert the ISO"):
            drives = self._drives()
            for drive in drives:
                if drive.inserted and is_served_address(drive.image or ""):
                    self._eject(drive)
            if self._idrac:
                drives = [drive for drive in drives if drive.identity == idrac.DRIVE] or drives
            # Some drives are only for the board's own console, and say so in one of three ways.
            refusal = None
            for drive in drives:
                self._used.append(drive)
                try:
                    drive.insert_media(address)
                    return
                except exceptions.MissingActionError:
                    pass
                except (exceptions.HTTPError, TypeError) as raised:
                    error = _http_error(raised)
                    if isinstance(error, exceptions.BadRequestError):
                        refusal = error  # or the drive could not load the ISO
                    elif error is None or error.status_code != HTTPStatus.METHOD_NOT_ALLOWED:
                        raise
            raise refusal or B2ctError(
                "none of its virtual drives takes an ISO from an address",
                "some BMCs need a licence for it; or insert the ISO of b2ct iso build yourself",
            )

    def has_iso(self) -> bool:
        """Return whether the drive has the ISO; a board may do the insertion in the background."""
        with _explained(self._board, "tell what is in its drive"):
            self._used[-1].refresh()
            return bool(self._used[-1].inserted)

    def eject(self) -> None:
        """Eject what :meth:`insert` may have inserted, even if that has failed."""
        with _explained(self._board, "eject the ISO"):
            for drive in self._used:
                drive.refresh()
                if drive.inserted or drive.image:
                    self._eject(drive)

    def _eject(self, drive: Any) -> None:  # noqa: ANN401 - of sushy
        drive.eject_media()
        # sushy hides most errors of this action, and a board may do it in the background.
        for _ in range(_LOOKS_AFTER_EJECTING):
            drive.refresh()
            if not drive.inserted:
                return
            time.sleep(RETRY_PAUSE_S)
        raise B2ctError(f"the BMC {self._board.url} did not eject the ISO")

    def shut_down(self) -> bool:
        """Ask the system to shut down; return False if the board cannot."""
        try:
            self._system.reset_system(sushy.ResetType.GRACEFUL_SHUTDOWN)
        except exceptions.SushyError:
            return False
        return True

    def switch_off(self) -> None:
        """Cut the power."""
        with _explained(self._board, "switch the server off"):
            self._system.reset_system(sushy.ResetType.FORCE_OFF)

    def switch_on(self) -> bool:
        """Ask for power, unless the server has it; return False if the board is not ready yet."""
        if self._idrac and not self.is_off():
            return True
        with _explained(self._board, "switch the server on"):
            try:
                self._system.reset_system(sushy.ResetType.ON)
            except exceptions.HTTPError as error:
                # An iDRAC 10 answers so for up to a minute after it has switched off (see Ironic).
                conflict = error.status_code == HTTPStatus.CONFLICT
                if conflict and "ActionParameterValueConflict" in str(error):
                    return False
                raise
        return True

    def boot_once_from_cd(self) -> None:
        """Choose the CD for the next start. The firmware keeps its mode, BIOS or UEFI."""
        with _explained(self._board, "choose the CD for the next start"):
            self._system.refresh()
            self._cd_chosen = True
            if self._idrac:
                self._idrac.boot_once_from_cd()
            else:
                self._override(sushy.BootSource.CD, sushy.BootSourceOverrideEnabled.ONCE)

    def forget_cd(self) -> None:
        """Take back :meth:`boot_once_from_cd`, if no start has used it up."""
        enabled = sushy.BootSourceOverrideEnabled
        with _explained(self._board, "take back the start from the CD"):
            if self._idrac:
                if self._cd_chosen and self.is_off():
                    self._idrac.forget_cd()
                return
            self._system.refresh()
            boot = self._system.boot
            if boot.target not in _CD_SOURCES or boot.enabled is enabled.DISABLED:
                return
            if sushy.BootSource.NONE in self._system.get_allowed_system_boot_source_values():
                self._override(sushy.BootSource.NONE, enabled.DISABLED)
            else:
                self._override(sushy.BootSource.HDD, enabled.ONCE)

    def _override(self, source: sushy.BootSource, enabled: sushy.BootSourceOverrideEnabled) -> None:
        """Set the next start. Boards of AMI, ASRock Rack and Lenovo want the mode, too (Ironic)."""
        try:
            self._system.set_system_boot_options(source, enabled)
        except exceptions.AccessError:
            raise
        except exceptions.HTTPError as first:
            self._system.refresh()
            shown = self._system.boot.mode
            try:
                mode = shown or sushy.BootSourceOverrideMode.UEFI
                self._system.set_system_boot_options(source, enabled, mode)
            except exceptions.HTTPError:
                if shown:
                    raise
                raise first from None  # a board without modes would only complain about the mode


@contextlib.contextmanager
def open_server(site: Site, node: ResolvedNode, password: str, folder: Path) -> Iterator[Server]:
    """Log in to a node's board, and find the node on it by serial number or MAC addresses.

    :param folder: that of the site file.
    :raises B2ctError: the board cannot be verified, refuses the login, or is not this node's.
    """
    board = node.board
    assert board is not None
    login = SessionOrBasicAuth(board.user, password)
    with _Connector(board, folder) as connector:
        try:
            with _explained(board, "describe its server"):
                root = sushy.Sushy(board.url, auth=login, connector=connector)
                system = _own_system(site, node, root.get_system_collection().get_members())
            yield Server(board, system, connector)
        finally:
            # Boards have only a few sessions.
            with contextlib.suppress(exceptions.SushyError):
                login.close()
            with contextlib.suppress(AttributeError):  # it has never logged in
                login.reset_session_attrs()


def _own_system(site: Site, node: ResolvedNode, systems: list[Any]) -> Any:  # noqa: ANN401 - sushy
    """Return the one system that is the node and no other, as the installer would judge it."""
    identifier_sets = [_marks(system) for system in systems]
    node_names = [_matching_nodes(site, identifiers) for identifiers in identifier_sets]
    matches = [index for index, names in enumerate(node_names) if node.name in names]
    if len(matches) == 1 and node_names[matches[0]] == [node.name]:
        return systems[matches[0]]
    descriptions = []
    for identifiers, names in zip(identifier_sets, node_names, strict=True):
        description = ", ".join(sorted(identifiers)) or "neither serial number nor MAC address"
        if names:
            description += f" ({' and '.join(names)} in site.yml)"
        descriptions.append(description)
    assert node.board is not None
    raise B2ctError(
        f"the BMC {node.board.url} is not {'clearly ' if matches else ''}that of {node.name}:"
        f" it shows {'; '.join(descriptions) or 'no server'}",
        "correct board.url, or serial and macs of the node",
    )


def _matching_nodes(site: Site, identifiers: set[str]) -> list[str]:
    """Return the names of the nodes whose serial number or a MAC address is in a set."""
    names = []
    for node in site.resolved.values():
        node_identifiers = {text.lower() for text in (node.serial, *node.macs.values()) if text}
        if identifiers & node_identifiers:
            names.append(node.name)
    return names


def _marks(system: Any) -> set[str]:  # noqa: ANN401 - of sushy
    """Return serial numbers and MAC addresses. Dell has the serial number of DMI as SKU."""
    marks = {(text or "").strip().lower() for text in (system.serial_number, system.sku)}
    with contextlib.suppress(exceptions.MissingAttributeError, exceptions.ResourceNotFoundError):
        for card in system.ethernet_interfaces.get_members():
            addresses = (card.mac_address, card.permanent_mac_address)
            marks |= {(text or "").lower().replace("-", ":") for text in addresses}
    return marks - {""}


@contextlib.contextmanager
def _explained(board: ResolvedBoard, what: str) -> Iterator[None]:
    """Turn the errors of sushy into those for the admin."""
    try:
        yield
    except exceptions.AccessError:
        raise B2ctError(
            f"the BMC {board.url} does not let {board.user} in, or not {what}",
            "check the password in the vault, and that the user may control power and media",
        ) from None
    except exceptions.ConnectionError as error:
        raise _no_connection(board, error) from None
    except exceptions.HTTPError as error:
        raise _refusal(board, what, error) from None
    except exceptions.SushyError as error:
        raise B2ctError(f"the BMC {board.url} cannot {what}: {error}") from None
    except (ValueError, AttributeError, TypeError, KeyError) as error:
        if refusal := _http_error(error):
            raise _refusal(board, what, refusal) from None
        raise B2ctError(
            f"{board.url} was asked to {what}, but its answer is not Redfish",
            "check board.url, and that Redfish is enabled on the BMC",
        ) from None


def _http_error(error: Exception) -> exceptions.HTTPError | None:
    """Return the board's refusal, also if sushy has stumbled over one that has no text."""
    for candidate in (error, error.__context__):
        if isinstance(candidate, exceptions.HTTPError):
            return candidate
    return None


def _refusal(board: ResolvedBoard, what: str, error: exceptions.HTTPError) -> B2ctError:
    reason = f"{error.detail or 'no reason given'} (HTTP {error.status_code})"
    return B2ctError(f"the BMC {board.url} did not {what}: {reason}")


def _no_connection(board: ResolvedBoard, error: Exception) -> B2ctError:
    """Say why; for a certificate that is not trusted, with its fingerprint."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    url = urlsplit(board.url)
    try:
        with (
            socket.create_connection((url.hostname, url.port or 443), CONNECT_S) as plain,
            context.wrap_socket(plain, server_hostname=url.hostname) as link,
        ):
            shown = hashlib.sha256(link.getpeercert(binary_form=True) or b"").digest()
    except OSError as cause:
        return B2ctError(
            f"the BMC {board.url} does not answer: {cause.strerror or cause}",
            "check board.url, and that this workstation reaches the BMC network",
        )
    if board.fingerprint not in (None, shown.hex()):
        reason = "it is not the one of board.fingerprint"
    elif found := re.search(r"certificate verify failed: ([^(]+)|hostname .*? match", str(error)):
        reason = (found[1] or found[0]).strip()
    else:
        return B2ctError(f"the connection to the BMC has failed: {error}")
    return B2ctError(
        f"the certificate of {board.url} is not trusted: {reason}",
        "if the BMC's web interface shows the same SHA256, give the node"
        f' board: {{fingerprint: "{shown.hex(":").upper()}"}}',
    )
