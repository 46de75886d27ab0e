"""Sets up how a node reaches its packages: proxy, certificate authorities, and the mirror of EL.

The module of this name, the installers and ``b2ct verify`` all run this text, so it imports only
from Python's own library. ``settings`` have the keys of that module's options.
"""

from __future__ import annotations

import hashlib
import json
import re
import ssl
import subprocess
import urllib.error
import urllib.request
from collections.abc import Mapping
from http.client import HTTPException
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any, Optional
from urllib.parse import urlsplit

Settings = Mapping[str, Any]
#: The text of files; None for one that must not exist.
Texts = dict[Path, Optional[str]]

#: Tells other modules the proxy.
_PROXY = "etc/b2ct/proxy.json"
#: Exists from a change of the authorities until the system's bundle has it.
_PENDING = "etc/b2ct/trust.pending"
_APT = "etc/apt/apt.conf.d/90b2ct-proxy"
#: The folder of further authorities, and the command that reads it: for dnf, and for apt.
_DNF_TRUST = ("etc/pki/ca-trust/source/anchors", "usr/bin/update-ca-trust", "extract")
_APT_TRUST = ("usr/local/share/ca-certificates", "usr/sbin/update-ca-certificates", "--fresh")
#: In dnf's files, the lines between these marks are b2ct's, and it has switched off those with
#: _OFF. rpm keeps a changed file when it updates the vendor's package (noreplace).
_BEGIN = "# b2ct: from site.yml"
_END = "# b2ct: end"
_OFF = "#b2ct-off "
#: The folders of the vendors' repositories below a release's address, by the repositories' names.
_FOLDERS = {
    name: f"{folder}/x86_64/os/"
    for name, folder in (
        *((folder.lower(), folder) for folder in ("BaseOS", "AppStream", "CRB", "PowerTools")),
        *((folder.lower(), folder) for folder in ("HighAvailability", "ResilientStorage")),
        *(("extras", "extras"), ("ha", "HighAvailability")),
        ("resilient-storage", "ResilientStorage"),
    )
}


def is_direct(url: str, settings: Settings) -> bool:
    """Return whether an address is reached without the proxy. Nothing is looked up."""
    host = (urlsplit(url).hostname or "").rstrip(".")
    direct = settings.get("direct") or ()
    try:
        address = ip_address(host)
    except ValueError:
        return "." not in host or any(f".{host}".endswith(f".{one.lstrip('.')}") for one in direct)
    subnets = (one for one in direct if re.fullmatch(r"[\d./]+|.*:.*", one))
    return any(address in ip_network(one) for one in subnets)


def node_settings(root: Path = Path("/")) -> Settings:
    """Return the proxy that a node has been given, if any."""
    found: Settings = json.loads(_read(root / _PROXY) or "{}")
    return found


class _Proxy(urllib.request.ProxyHandler):
    """Decides for each request, also after a redirection, whether it goes through the proxy."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(dict.fromkeys(("http", "https"), str(settings["proxy"])))
        self._settings = settings

    def proxy_open(self, req: urllib.request.Request, proxy: str, type: str) -> Any:  # noqa: ANN401 - urllib's signature
        if is_direct(req.full_url, self._settings):
            return None
        return super().proxy_open(req, proxy, type)


def handlers(settings: Settings) -> list[urllib.request.BaseHandler]:
    """Return what makes urllib use the proxy, and trust the authorities besides the system's."""
    found: list[urllib.request.BaseHandler] = [_Proxy(settings)] if settings.get("proxy") else []
    if settings.get("trust"):
        context = ssl.create_default_context()
        context.load_verify_locations(cadata="\n".join(settings["trust"]))
        found.append(urllib.request.HTTPSHandler(context=context))
    return found


def _read(path: Path) -> str | None:
    return path.read_text("utf-8", "surrogateescape") if path.is_file() else None


def _mirror_lacks(url: str, settings: Settings) -> bool:
    """Return whether the mirror says that it has no repository at an address."""
    try:
        urllib.request.build_opener(*handlers(settings)).open(
            f"{url}repodata/repomd.xml", timeout=20
        ).close()
    except urllib.error.HTTPError as error:
        return error.code in (403, 404)
    except (OSError, HTTPException):
        pass
    return False


def _options(name: str, section: str, settings: Settings) -> dict[str, str | None]:
    """Return the options that a section of dnf's files gets; None switches one off."""
    proxy = settings.get("proxy")
    mirror = settings.get("mirror")
    if name == "main":
        return {"proxy": proxy, "proxy_username": None, "proxy_password": None} if proxy else {}
    options: dict[str, str | None] = {}
    if mirror and (name in _FOLDERS or name == "extras-common"):
        # CentOS Stream has the one with epel-release beside the folder of the release.
        parent, _, stream = mirror.rpartition("/")
        beside = f"{parent}/SIGs/{stream}/extras/x86_64/extras-common/"
        url = f"{mirror}/{_FOLDERS[name]}" if name in _FOLDERS else beside
        needed = name in ("baseos", "appstream")
        if needed or not (settings.get("ask_mirror") and _mirror_lacks(url, settings)):
            options = {"baseurl": url, "mirrorlist": None, "metalink": None}
        # These are enabled from the start, and one that fails would stop every use of dnf.
        if name.startswith("extras"):
            options["skip_if_unavailable"] = "1"
    own = re.findall(r"^(?:baseurl|mirrorlist|metalink) *=\s*([^\s,]+)", section, re.M)
    addresses = [options["baseurl"] or ""] if "baseurl" in options else own
    web = [url for url in addresses if url.startswith(("http://", "https://"))]
    if proxy and web and all(is_direct(url, settings) for url in web):
        options["proxy"] = "_none_"
    return options


def without_settings(text: str) -> str:
    """Return a file of dnf as it was before :func:`with_settings`."""

    def foreign(block: re.Match[str]) -> str:
        # A tool that enables repositories may have added an option here.
        return re.sub(r"(?m)^(?:baseurl|proxy|skip_if_unavailable) *=.*\n", "", block[1])

    text = re.sub(rf"(?ms)^{_BEGIN}\n(.*?)^{_END}\n", foreign, text)
    return re.sub(rf"(?m)^{_OFF}", "", text)


def with_settings(text: str, settings: Settings) -> str:
    """Return dnf.conf or a file of repositories with these settings instead of former ones."""
    if text.startswith("# Ansible managed"):  # the site's own, also under a name of the vendor's
        settings = {**settings, "mirror": ""}
    sections = []
    for section in re.split(r"(?m)^(?=\[)", without_settings(text)):
        name = re.match(r"\[(.*)\]", section)
        options = _options(name[1].lower(), section, settings) if name else {}
        if not options:
            sections.append(section)
            continue
        # Indented lines continue a value.
        kept = re.sub(
            rf"(?m)^(?:{'|'.join(options)}) *=.*(?:\n[ \t]+\S.*)*",
            lambda option: _OFF + option[0].replace("\n", f"\n{_OFF}"),
            section,
        )
        body = kept.rstrip("\n")
        lines = [f"{key}={value}" for key, value in options.items() if value]
        sections.append("\n".join([body, _BEGIN, *lines, _END]) + (kept[len(body) :] or "\n"))
    return "".join(sections)


def _apt_proxy(settings: Settings) -> str:
    """Return apt's settings. It knows exceptions only for single hosts."""
    hosts = [one for one in settings.get("direct") or () if not re.search(r"^\.|/|::", one)]
    lines = ["// Written by b2ct from site.yml."]
    for scheme in ("http", "https"):
        lines.append(f'Acquire::{scheme}::Proxy "{settings["proxy"]}";')
        lines += [f'Acquire::{scheme}::Proxy::{host} "DIRECT";' for host in hosts]
    return "\n".join(lines) + "\n"


def _texts(root: Path, settings: Settings, anchors: Path, *, dnf: bool) -> Texts:
    texts: Texts = dict.fromkeys(sorted(anchors.glob("b2ct-trust-*.crt")))
    # Debian takes one certificate from a file.
    for one in re.findall(r"(?s)-----BEGIN .*?-----END [ A-Z]*-----", "".join(settings["trust"])):
        name = hashlib.sha256(one.encode()).hexdigest()[:16]
        texts[anchors / f"b2ct-trust-{name}.crt"] = f"{one}\n"
    proxy = {"proxy": settings["proxy"], "direct": settings["direct"]}
    texts[root / _PROXY] = f"{json.dumps(proxy)}\n" if settings["proxy"] else None
    if dnf:
        for path in (root / "etc/dnf/dnf.conf", *sorted(root.glob("etc/yum.repos.d/*.repo"))):
            if (text := _read(path)) is not None:
                texts[path] = with_settings(text, settings)
    else:
        texts[root / _APT] = _apt_proxy(settings) if settings["proxy"] else None
    # b2ct prune names those that site.yml no longer has.
    for name in settings.get("packages") or ():
        texts[root / "etc/b2ct/packages" / name] = "site.yml has asked for this package.\n"
    return texts


def _write(path: Path, text: str | None) -> None:
    if text is None:
        path.unlink()
        return
    path = path.resolve()
    path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    # A repository's file may have a login. apt and dnf ignore this name.
    temporary = path.with_name(f".{path.name}~")
    temporary.touch(mode=0o600)
    temporary.write_text(text, "utf-8", "surrogateescape")
    temporary.chmod(path.stat().st_mode if path.exists() else 0o644)
    temporary.replace(path)


def apply(settings: Settings, root: Path = Path("/"), *, check: bool = False) -> list[str]:
    """Make a node's files agree with the settings, and return those that did not.

    :param check: change nothing.
    :raises subprocess.CalledProcessError: the bundle of authorities could not be made.
    """
    dnf = (root / "etc/dnf/dnf.conf").exists() and (root / "etc/yum.repos.d").is_dir()
    folder, program, argument = _DNF_TRUST if dnf else _APT_TRUST
    texts = _texts(root, settings, root / folder, dnf=dnf)
    differing = {path: text for path, text in texts.items() if _read(path) != text}
    pending = root / _PENDING
    found = [str(path) for path in differing] + [str(pending)] * pending.exists()
    if check:
        return found
    if any(path.parent == root / folder for path in differing):
        _write(pending, "")
    for path, text in differing.items():
        _write(path, text)
    if pending.exists():
        # Where the package ca-certificates is missing, its installation will read the folder.
        if (root / program).exists():
            subprocess.run([root / program, argument], check=True, capture_output=True, text=True)
        pending.unlink()
    return found
