"""Control a server through its BMC with Redfish: identity, power, virtual CD and next boot."""

from __future__ import annotations

import contextlib
import hashlib
import logging
import re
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
from b2ct.downloads.logged_http import LoggedAdapter
from b2ct.errors import B2ctError
from b2ct.model import ResolvedNode, Site
from b2ct.model.nodes.bmc import ResolvedBmc

CONNECT_TIMEOUT_S: Final = 10.0
#: Some BMCs respond to an insert request only after they have downloaded the whole ISO.
RESPONSE_TIMEOUT_S: Final = 300.0
RETRY_PAUSE_S: Final = 2.0
_MAX_EJECT_POLLS: Final = 15
_CD_DRIVES: Final = {sushy.VirtualMediaType.CD, sushy.VirtualMediaType.DVD}
_CD_SOURCES: Final = {sushy.BootSource.CD, sushy.BootSource.USB_CD}

# Without a handler, Python prints sushy's warnings. Its exceptions carry all that matters.
logging.getLogger("sushy").addHandler(logging.NullHandler())


class _PinnedCertAdapter(LoggedAdapter):
    """An HTTPS adapter that checks the certificate's fingerprint before it sends anything."""

    def __init__(self, fingerprint: str) -> None:
        self._fingerprint = fingerprint
        super().__init__()

    def init_poolmanager(self, *args: Any, **kwargs: Any) -> None:  # noqa: ANN401 - as in requests
        """Create a connection pool that trusts only the certificate with the pinned fingerprint."""
        # Without a context, urllib3 loads all of the system's CAs for each request.
        kwargs["ssl_context"] = create_urllib3_context(cert_reqs=ssl.CERT_NONE)
        super().init_poolmanager(*args, assert_fingerprint=self._fingerprint, **kwargs)


class _Connector(Connector):  # type: ignore[misc] # sushy is untyped
    """A sushy connector that uses only verified TLS and no proxy, wherever responses point."""

    def __init__(self, bmc: ResolvedBmc, site_dir: Path) -> None:
        """Verify the BMC by its fingerprint, its CA file (``authority``) or the system's CAs."""
        verify: bool | str = ssl.get_default_verify_paths().cafile or True
        if bmc.authority:
            verify = str(site_dir / bmc.authority)
            try:
                ssl.create_default_context(cafile=verify)
            except OSError:
                raise B2ctError(
                    f"{verify} is not a readable file with certificates in PEM form",
                    "correct board.authority in site.yml",
                ) from None
        super().__init__(
            bmc.url,
            verify=False if bmc.fingerprint else verify,
            server_side_retries=3,
            server_side_retries_delay=RETRY_PAUSE_S,
            default_request_timeout=RESPONSE_TIMEOUT_S,
            connect_timeout=CONNECT_TIMEOUT_S,
        )
        self._session.trust_env = False  # no proxy, no .netrc
        del self._session.adapters["http://"]
        adapter = _PinnedCertAdapter(bmc.fingerprint) if bmc.fingerprint else LoggedAdapter()
        self._session.mount("https://", adapter)


class Server:
    """A server controlled through its BMC. Methods raise :class:`B2ctError` if the BMC fails."""

    def __init__(self, bmc: ResolvedBmc, system: Any, connector: Connector) -> None:  # noqa: ANN401 - of sushy
        self._bmc = bmc
        self._system = system
        self._connector = connector
        #: Set by :meth:`require_virtual_cd`.
        self._idrac: idrac.Idrac10 | None = None
        #: Whether the CD is selected for the next boot, and that boot has not been seen yet.
        self._cd_boot_pending = False
        #: The drives that were asked to insert the ISO.
        self._used_drives: list[Any] = []

    def is_off(self) -> bool:
        """Return whether the server is powered off; False if the BMC reports no power state.

        A server that is not off counts as having used up a pending one-time boot from the CD.
        """
        with _translate_errors(self._bmc, "tell the state of the power"):
            self._system.refresh()
            off = self._system.power_state is sushy.PowerState.OFF
        if not off:
            self._cd_boot_pending = False
        return off

    def require_virtual_cd(self) -> None:
        """Raise an error unless the server can boot from a virtual CD that nobody else uses."""
        with _translate_errors(self._bmc, "list its virtual drives"):
            drives = self._cd_drives()
            if not drives or not _CD_SOURCES & self._system.get_allowed_system_boot_source_values():
                raise B2ctError(
                    "its BMC offers no virtual CD to boot from",
                    "some BMCs need a licence for it; or install from a USB key",
                )
            self._idrac = idrac.detect_idrac_10(self._system, self._connector)
        for drive in drives:
            if drive.inserted and not is_served_address(drive.image or ""):
                # Show only the file name: the image's URL may contain a password.
                name = drive.image_name or drive.image or "a medium"
                raise B2ctError(
                    f"its virtual drive {drive.identity} holds {name.rpartition('/')[2]}",
                    "eject it on the BMC, if nobody needs it",
                )

    def _cd_drives(self) -> list[Any]:
        """Return the virtual CD drives: of the system on newer BMCs, of the manager on older."""
        try:
            collections = [self._system.virtual_media]
        except exceptions.MissingAttributeError:
            collections = []
            with contextlib.suppress(exceptions.MissingAttributeError):
                managers = self._system.managers
                collections = [
                    manager.virtual_media for manager in managers if "VirtualMedia" in manager.json
                ]
        drives = [drive for collection in collections for drive in collection.get_members()]
        for drive in drives:
            drive.refresh()
        return [drive for drive in drives if _CD_DRIVES & set(drive.media_types)]

    def insert(self, iso_url: str) -> None:
        """Insert the ISO into the first virtual drive that accepts it.

        ISOs that a killed run of b2ct left behind are ejected first. A ``TypeError`` is caught
        because sushy raises it for an HTTP error that has no text.
        """
        with _translate_errors(self._bmc, "insert the ISO"):
            drives = self._cd_drives()
            for drive in drives:
                if drive.inserted and is_served_address(drive.image or ""):
                    self._eject(drive)
            if self._idrac:
                drives = [
                    drive for drive in drives if drive.identity == idrac.BOOT_DRIVE_ID
                ] or drives
            # Some drives serve only the BMC's own console, and refuse in one of three ways.
            refusal = None
            for drive in drives:
                self._used_drives.append(drive)
                try:
                    drive.insert_media(iso_url)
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
        """Return whether the ISO is inserted; a BMC may insert it in the background."""
        with _translate_errors(self._bmc, "tell what is in its drive"):
            self._used_drives[-1].refresh()
            return bool(self._used_drives[-1].inserted)

    def eject(self) -> None:
        """Eject what :meth:`insert` may have inserted, even if that call failed."""
        with _translate_errors(self._bmc, "eject the ISO"):
            for drive in self._used_drives:
                drive.refresh()
                if drive.inserted or drive.image:
                    self._eject(drive)

    def _eject(self, drive: Any) -> None:  # noqa: ANN401 - of sushy
        """Eject a drive's medium, and wait until the drive reports that it is empty."""
        drive.eject_media()
        # sushy hides most errors of this action, and a BMC may eject in the background.
        for _ in range(_MAX_EJECT_POLLS):
            drive.refresh()
            if not drive.inserted:
                return
            time.sleep(RETRY_PAUSE_S)
        raise B2ctError(f"the BMC {self._bmc.url} did not eject the ISO")

    def shut_down(self) -> bool:
        """Request a graceful shutdown; return False if the BMC cannot do that."""
        try:
            self._system.reset_system(sushy.ResetType.GRACEFUL_SHUTDOWN)
        except exceptions.SushyError:
            return False
        return True

    def switch_off(self) -> None:
        """Cut the power."""
        with _translate_errors(self._bmc, "switch the server off"):
            self._system.reset_system(sushy.ResetType.FORCE_OFF)

    def switch_on(self) -> bool:
        """Power the server on, unless it is on; return False if the BMC is not ready yet.

        An iDRAC 10 may already have powered the server on when the CD was selected for the next
        boot.
        """
        if self._idrac and not self.is_off():
            return True
        with _translate_errors(self._bmc, "switch the server on"):
            try:
                self._system.reset_system(sushy.ResetType.ON)
            except exceptions.HTTPError as error:
                # An iDRAC 10 returns this error for up to a minute after a power-off (see Ironic).
                conflict = error.status_code == HTTPStatus.CONFLICT
                if conflict and "ActionParameterValueConflict" in str(error):
                    return False
                raise
        return True

    def boot_once_from_cd(self) -> None:
        """Select the CD for the next boot. The firmware keeps its mode, BIOS or UEFI."""
        with _translate_errors(self._bmc, "choose the CD for the next start"):
            self._system.refresh()
            self._cd_boot_pending = True
            if self._idrac:
                self._idrac.boot_once_from_cd()
            else:
                self._set_boot_override(sushy.BootSource.CD, sushy.BootSourceOverrideEnabled.ONCE)

    def cancel_cd_boot(self) -> None:
        """Undo :meth:`boot_once_from_cd`, unless a boot has already consumed the override.

        If the BMC does not offer the boot source ``None``, select the hard disk for one boot
        instead.
        """
        enabled = sushy.BootSourceOverrideEnabled
        with _translate_errors(self._bmc, "take back the start from the CD"):
            if self._idrac:
                if self._cd_boot_pending and self.is_off():
                    self._idrac.cancel_cd_boot()
                return
            self._system.refresh()
            boot = self._system.boot
            if boot.target not in _CD_SOURCES or boot.enabled is enabled.DISABLED:
                return
            if sushy.BootSource.NONE in self._system.get_allowed_system_boot_source_values():
                self._set_boot_override(sushy.BootSource.NONE, enabled.DISABLED)
            else:
                self._set_boot_override(sushy.BootSource.HDD, enabled.ONCE)

    def _set_boot_override(
        self, source: sushy.BootSource, enabled: sushy.BootSourceOverrideEnabled
    ) -> None:
        """Set the boot source override; if the BMC refuses, retry with the boot mode.

        BMCs from AMI, ASRock Rack and Lenovo require the mode too (see Ironic).
        """
        try:
            self._system.set_system_boot_options(source, enabled)
        except exceptions.AccessError:
            raise
        except exceptions.HTTPError as first_error:
            self._system.refresh()
            current_mode = self._system.boot.mode
            try:
                mode = current_mode or sushy.BootSourceOverrideMode.UEFI
                self._system.set_system_boot_options(source, enabled, mode)
            except exceptions.HTTPError:
                if current_mode:
                    raise
                # a BMC without modes would only complain about the mode
                raise first_error from None


@contextlib.contextmanager
def open_server(site: Site, node: ResolvedNode, password: str, folder: Path) -> Iterator[Server]:
    """Log in to a node's BMC, and find the node there by serial number or MAC address.

    :param folder: the directory of the site file.

    :raises B2ctError: the BMC cannot be verified, refuses the login, or is not this node's.
    """
    bmc = node.board
    assert bmc is not None
    auth = SessionOrBasicAuth(bmc.user, password)
    with _Connector(bmc, folder) as connector:
        try:
            with _translate_errors(bmc, "describe its server"):
                root = sushy.Sushy(bmc.url, auth=auth, connector=connector)
                system = _find_node_system(site, node, root.get_system_collection().get_members())
            yield Server(bmc, system, connector)
        finally:
            # Log out, because BMCs allow only a few sessions.
            with contextlib.suppress(exceptions.SushyError):
                auth.close()
            with contextlib.suppress(AttributeError):  # raised if the login never happened
                auth.reset_session_attrs()


def _find_node_system(site: Site, node: ResolvedNode, systems: list[Any]) -> Any:  # noqa: ANN401 - sushy
    """Return the Redfish system that is this node, by serial number or MAC address.

    As in the installer, the match must be unambiguous: raise unless exactly one of the BMC's
    systems matches the node, and that system matches no other node.
    """
    identifier_sets = [_system_identifiers(system) for system in systems]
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


def _system_identifiers(system: Any) -> set[str]:  # noqa: ANN401 - of sushy
    """Return a system's serial numbers and MACs. Dell reports the DMI serial number as SKU."""
    identifiers = {(text or "").strip().lower() for text in (system.serial_number, system.sku)}
    with contextlib.suppress(exceptions.MissingAttributeError, exceptions.ResourceNotFoundError):
        for nic in system.ethernet_interfaces.get_members():
            addresses = (nic.mac_address, nic.permanent_mac_address)
            identifiers |= {(text or "").lower().replace("-", ":") for text in addresses}
    return identifiers - {""}


@contextlib.contextmanager
def _translate_errors(bmc: ResolvedBmc, action: str) -> Iterator[None]:
    """Convert sushy's errors into B2ctErrors that name the failed ``action``."""
    try:
        yield
    except exceptions.AccessError:
        raise B2ctError(
            f"the BMC {bmc.url} does not let {bmc.user} in, or not {action}",
            "check the password in the vault, and that the user may control power and media",
        ) from None
    except exceptions.ConnectionError as error:
        raise _connection_error(bmc, error) from None
    except exceptions.HTTPError as error:
        raise _refusal_error(bmc, action, error) from None
    except exceptions.SushyError as error:
        raise B2ctError(f"the BMC {bmc.url} cannot {action}: {error}") from None
    except (ValueError, AttributeError, TypeError, KeyError) as error:
        if refusal := _http_error(error):
            raise _refusal_error(bmc, action, refusal) from None
        raise B2ctError(
            f"{bmc.url} was asked to {action}, but its answer is not Redfish",
            "check board.url, and that Redfish is enabled on the BMC",
        ) from None


def _http_error(error: Exception) -> exceptions.HTTPError | None:
    """Return the BMC's HTTP error behind an exception, or None if there is none.

    sushy crashes on an error response that has no text. The HTTP error is then the context of the
    exception that sushy raises.
    """
    for candidate in (error, error.__context__):
        if isinstance(candidate, exceptions.HTTPError):
            return candidate
    return None


def _refusal_error(bmc: ResolvedBmc, action: str, error: exceptions.HTTPError) -> B2ctError:
    reason = f"{error.detail or 'no reason given'} (HTTP {error.status_code})"
    return B2ctError(f"the BMC {bmc.url} did not {action}: {reason}")


def _connection_error(bmc: ResolvedBmc, error: Exception) -> B2ctError:
    """Return an error that explains a failed connection to the BMC.

    This connects once more, without verification, to tell an unreachable BMC from an untrusted
    certificate. For the latter, the hint shows the certificate's fingerprint.
    """
    url = urlsplit(bmc.url)
    address = (url.hostname or "", url.port or 443)
    try:
        certificate = ssl.get_server_certificate(address, timeout=CONNECT_TIMEOUT_S)
    except OSError as cause:
        return B2ctError(
            f"the BMC {bmc.url} does not answer: {cause.strerror or cause}",
            "check board.url, and that this workstation reaches the BMC network",
        )
    fingerprint = hashlib.sha256(ssl.PEM_cert_to_DER_cert(certificate)).digest()
    if bmc.fingerprint not in (None, fingerprint.hex()):
        reason = "it is not the one of board.fingerprint"
    elif match := re.search(r"certificate verify failed: ([^(]+)|hostname .*? match", str(error)):
        reason = (match[1] or match[0]).strip()
    else:
        return B2ctError(f"the connection to the BMC has failed: {error}")
    return B2ctError(
        f"the certificate of {bmc.url} is not trusted: {reason}",
        "if the BMC's web interface shows the same SHA256, give the node"
        f' board: {{fingerprint: "{fingerprint.hex(":").upper()}"}}',
    )
