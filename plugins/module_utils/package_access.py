"""Configure how a node reaches its packages: proxy, trusted CAs, and the EL mirror.

The Ansible module of this name, the installers and ``b2ct verify`` all run this file, so it imports
only the standard library. ``settings`` have the keys of that module's options.
"""

from __future__ import annotations

import hashlib
import json
import os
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
#: File contents by path; None for a file that must not exist.
FileContents = dict[Path, Optional[str]]

#: Other modules read the node's proxy from this file.
_PROXY_FILE = "etc/b2ct/proxy.json"
#: A marker that exists from a change of the trusted CAs until the system's CA bundle is rebuilt.
_TRUST_PENDING_FILE = "etc/b2ct/trust.pending"
_APT_PROXY_FILE = "etc/apt/apt.conf.d/90b2ct-proxy"
#: The folder for extra CA certificates, and the command that rebuilds the bundle, by package
#: manager.
_DNF_TRUST = ("etc/pki/ca-trust/source/anchors", "usr/bin/update-ca-trust", "extract")
_APT_TRUST = ("usr/local/share/ca-certificates", "usr/sbin/update-ca-certificates", "--fresh")
#: In dnf's files, b2ct's lines are between these markers, and the lines that it has disabled start
#: with _DISABLED_PREFIX. rpm keeps a changed file when it updates the distribution's package
#: (noreplace).
_BEGIN = "# b2ct: from site.yml"
_END = "# b2ct: end"
_DISABLED_PREFIX = "#b2ct-off "
#: The path of each distribution repository below the mirror's release URL, by repository ID.
_MIRROR_FOLDERS = {
    "baseos": "BaseOS",
    "appstream": "AppStream",
    "crb": "CRB",
    "powertools": "PowerTools",
    "highavailability": "HighAvailability",
    "resilientstorage": "ResilientStorage",
    "extras": "extras",
    "ha": "HighAvailability",
    "resilient-storage": "ResilientStorage",
}
_MIRROR_PATHS = {name: f"{folder}/x86_64/os/" for name, folder in _MIRROR_FOLDERS.items()}


def is_direct(url: str, settings: Settings) -> bool:
    """Return whether a URL bypasses the proxy. No DNS lookup is made.

    It does if its host is a name without a dot, or is in one of the domains or subnets of
    ``settings["direct"]``.
    """
    host = (urlsplit(url).hostname or "").rstrip(".")
    exceptions = settings.get("direct") or ()
    try:
        address = ip_address(host)
    except ValueError:
        return "." not in host or any(
            f".{host}".endswith(f".{domain.lstrip('.')}") for domain in exceptions
        )
    subnets = (entry for entry in exceptions if re.fullmatch(r"[\d./]+|.*:.*", entry))
    return any(address in ip_network(subnet) for subnet in subnets)


def node_settings(root: Path = Path("/")) -> Settings:
    """Return the proxy settings that are stored on this node; empty if there is no proxy."""
    settings: Settings = json.loads(_read_if_exists(root / _PROXY_FILE) or "{}")
    return settings


class _SelectiveProxyHandler(urllib.request.ProxyHandler):
    """Decides for each request, also after a redirection, whether it goes through the proxy."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(dict.fromkeys(("http", "https"), str(settings["proxy"])))
        self._settings = settings

    def proxy_open(self, req: urllib.request.Request, proxy: str, type: str) -> Any:  # noqa: ANN401 - urllib's signature
        """Route a request through the proxy, or return None so that urllib sends it directly."""
        if is_direct(req.full_url, self._settings):
            return None
        return super().proxy_open(req, proxy, type)


def handlers(settings: Settings) -> list[urllib.request.BaseHandler]:
    """Return the urllib handlers for the proxy and for the extra trusted CAs."""
    url_handlers: list[urllib.request.BaseHandler] = (
        [_SelectiveProxyHandler(settings)] if settings.get("proxy") else []
    )
    if settings.get("trust"):
        context = ssl.create_default_context()
        context.load_verify_locations(cadata="\n".join(settings["trust"]))
        url_handlers.append(urllib.request.HTTPSHandler(context=context))
    return url_handlers


def _read_if_exists(path: Path) -> str | None:
    return path.read_text("utf-8", "surrogateescape") if path.is_file() else None


def _mirror_lacks(url: str, settings: Settings) -> bool:
    """Return whether the mirror answers 403 or 404 for a repository; False if it is down."""
    try:
        urllib.request.build_opener(*handlers(settings)).open(
            f"{url}repodata/repomd.xml", timeout=20
        ).close()
    except urllib.error.HTTPError as error:
        return error.code in (403, 404)
    except (OSError, HTTPException):
        pass
    return False


def _dnf_section_options(
    section_name: str, section_text: str, settings: Settings
) -> dict[str, str | None]:
    """Return the options to set in a section of a dnf file; None disables an option.

    ``[main]`` gets the proxy. A distribution repository is pointed to the site's mirror. With
    ``ask_mirror``, an optional one that the mirror lacks keeps its URL. A repository whose URLs all
    bypass the proxy gets ``proxy=_none_``.
    """
    proxy = settings.get("proxy")
    mirror = settings.get("mirror")
    if section_name == "main":
        return {"proxy": proxy, "proxy_username": None, "proxy_password": None} if proxy else {}
    options: dict[str, str | None] = {}
    if mirror and (section_name in _MIRROR_PATHS or section_name == "extras-common"):
        # CentOS Stream keeps extras-common, which has epel-release, outside the release's folder.
        parent, _, stream = mirror.rpartition("/")
        extras_common_url = f"{parent}/SIGs/{stream}/extras/x86_64/extras-common/"
        url = (
            f"{mirror}/{_MIRROR_PATHS[section_name]}"
            if section_name in _MIRROR_PATHS
            else extras_common_url
        )
        is_required = section_name in ("baseos", "appstream")
        if is_required or not (settings.get("ask_mirror") and _mirror_lacks(url, settings)):
            options = {"baseurl": url, "mirrorlist": None, "metalink": None}
        # The extras repositories are enabled by default, and a failing one would break every dnf
        # run.
        if section_name.startswith("extras"):
            options["skip_if_unavailable"] = "1"
    configured_urls = re.findall(
        r"^(?:baseurl|mirrorlist|metalink) *=\s*([^\s,]+)", section_text, re.M
    )
    urls = [options["baseurl"] or ""] if "baseurl" in options else configured_urls
    http_urls = [url for url in urls if url.startswith(("http://", "https://"))]
    if proxy and http_urls and all(is_direct(url, settings) for url in http_urls):
        options["proxy"] = "_none_"
    return options


def without_settings(text: str) -> str:
    """Return a dnf file's text as it was before :func:`with_settings`.

    Remove b2ct's marked blocks, and enable the lines that it has commented out.
    """

    def keep_foreign_lines(block: re.Match[str]) -> str:
        """Return the lines of a marked block, without the options that b2ct writes."""
        # Keep other lines: a tool that enables repositories may have added an option to b2ct's
        # block.
        return re.sub(r"(?m)^(?:baseurl|proxy|skip_if_unavailable) *=.*\n", "", block[1])

    text = re.sub(rf"(?ms)^{_BEGIN}\n(.*?)^{_END}\n", keep_foreign_lines, text)
    return re.sub(rf"(?m)^{_DISABLED_PREFIX}", "", text)


def with_settings(text: str, settings: Settings) -> str:
    """Return dnf.conf or a .repo file with these settings in place of b2ct's former ones.

    In each section, the replaced options are commented out, and the new ones follow in a marked
    block. :func:`without_settings` can thus undo the change.
    """
    # a site's own repository, even with a distribution's ID
    if text.startswith("# Ansible managed"):
        settings = {**settings, "mirror": ""}
    sections = []
    for section in re.split(r"(?m)^(?=\[)", without_settings(text)):
        header = re.match(r"\[(.*)\]", section)
        options = _dnf_section_options(header[1].lower(), section, settings) if header else {}
        if not options:
            sections.append(section)
            continue
        # Indented lines continue a value.
        disabled_section = re.sub(
            rf"(?m)^(?:{'|'.join(options)}) *=.*(?:\n[ \t]+\S.*)*",
            lambda option: _DISABLED_PREFIX + option[0].replace("\n", f"\n{_DISABLED_PREFIX}"),
            section,
        )
        body = disabled_section.rstrip("\n")
        lines = [f"{key}={value}" for key, value in options.items() if value]
        sections.append(
            "\n".join([body, _BEGIN, *lines, _END]) + (disabled_section[len(body) :] or "\n")
        )
    return "".join(sections)


def _apt_proxy_config(settings: Settings) -> str:
    """Return apt's proxy configuration. apt supports exceptions only for single hosts."""
    hosts = [entry for entry in settings.get("direct") or () if not re.search(r"^\.|/|::", entry)]
    lines = ["// Written by b2ct from site.yml."]
    for scheme in ("http", "https"):
        lines.append(f'Acquire::{scheme}::Proxy "{settings["proxy"]}";')
        lines += [f'Acquire::{scheme}::Proxy::{host} "DIRECT";' for host in hosts]
    return "\n".join(lines) + "\n"


def _desired_files(root: Path, settings: Settings, anchors_dir: Path, *, dnf: bool) -> FileContents:
    """Return the desired content of every file that the settings affect, by path.

    None means that a file must not exist, such as the certificate of a CA that is no longer
    trusted. ``anchors_dir`` is the system's folder for extra CAs.
    """
    contents: FileContents = dict.fromkeys(sorted(anchors_dir.glob("b2ct-trust-*.crt")))
    # One file per certificate, because Debian reads only one from each file.
    for certificate in re.findall(
        r"(?s)-----BEGIN .*?-----END [ A-Z]*-----", "".join(settings["trust"])
    ):
        name = hashlib.sha256(certificate.encode()).hexdigest()[:16]
        contents[anchors_dir / f"b2ct-trust-{name}.crt"] = f"{certificate}\n"
    proxy = {"proxy": settings["proxy"], "direct": settings["direct"]}
    contents[root / _PROXY_FILE] = f"{json.dumps(proxy)}\n" if settings["proxy"] else None
    if dnf:
        for path in (root / "etc/dnf/dnf.conf", *sorted(root.glob("etc/yum.repos.d/*.repo"))):
            if (text := _read_if_exists(path)) is not None:
                contents[path] = with_settings(text, settings)
    else:
        contents[root / _APT_PROXY_FILE] = (
            _apt_proxy_config(settings) if settings["proxy"] else None
        )
    # Record each requested package, so that b2ct prune can list those that site.yml has dropped.
    for name in settings.get("packages") or ():
        contents[root / "etc/b2ct/packages" / name] = "site.yml has asked for this package.\n"
    return contents


def _write_or_delete(path: Path, text: str | None) -> None:
    """Replace a file atomically and keep its mode, or delete it if ``text`` is None."""
    # Not node.atomic.replace_file: the installers run this file alone.
    if text is None:
        path.unlink()
        return
    path = path.resolve()
    path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    # Start with mode 0600: a .repo file may hold credentials. apt and dnf ignore this temporary
    # name.
    temporary = path.with_name(f".{path.name}~")
    temporary.touch(mode=0o600)
    with temporary.open("wb") as stream:
        stream.write(text.encode("utf-8", "surrogateescape"))
        stream.flush()
        os.fsync(stream.fileno())
    temporary.chmod(path.stat().st_mode if path.exists() else 0o644)
    temporary.replace(path)


def apply(settings: Settings, root: Path = Path("/"), *, check: bool = False) -> list[str]:
    """Bring a node's files in line with the settings, and return the paths that differed.

    A marker file exists from a change of the trusted CAs until the CA bundle is rebuilt, so that
    the next run finishes an interrupted one.

    :param check: change nothing.

    :raises subprocess.CalledProcessError: the CA bundle could not be rebuilt.
    """
    uses_dnf = (root / "etc/dnf/dnf.conf").exists() and (root / "etc/yum.repos.d").is_dir()
    anchors_dir, program, argument = _DNF_TRUST if uses_dnf else _APT_TRUST
    contents = _desired_files(root, settings, root / anchors_dir, dnf=uses_dnf)
    differing = {path: text for path, text in contents.items() if _read_if_exists(path) != text}
    pending_marker = root / _TRUST_PENDING_FILE
    changed_paths = [str(path) for path in differing] + [
        str(pending_marker)
    ] * pending_marker.exists()
    if check:
        return changed_paths
    if any(path.parent == root / anchors_dir for path in differing):
        _write_or_delete(pending_marker, "")
    for path, text in differing.items():
        _write_or_delete(path, text)
    if pending_marker.exists():
        # If the package ca-certificates is missing, it will read the folder when it is installed.
        if (root / program).exists():
            subprocess.run([root / program, argument], check=True, capture_output=True, text=True)
        pending_marker.unlink()
    return changed_paths
