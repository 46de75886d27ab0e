"""The module ``b2ct.cloud.package_source``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: package_source
short_description: Configures a package repository for apt or dnf
version_added: "0.3.0"
description:
  - Writes the file of a repository whose signatures are always verified. It calls neither apt nor
    dnf, so it also works while a wrong repository makes them fail.
  - Only root can read credentials. For apt they are in C(/etc/apt/auth.conf.d/b2ct-NAME.conf),
    for dnf in the repository's file.
options:
  dest:
    description:
      - The file, C(/etc/apt/sources.list.d/NAME.sources) or C(/etc/yum.repos.d/NAME.repo).
    type: path
  url:
    description: Address of the repository; https only.
    type: str
    required: true
  url_type:
    description: The option of dnf that takes O(url). A list of mirrors cannot have credentials.
    type: str
    choices: [baseurl, metalink, mirrorlist]
    default: baseurl
  login:
    description: C(user:password), if the repository needs it. Credentials in O(url) work, too.
    type: str
    default: ""
  gpg_key:
    description:
      - Path of the signing key on the node, or its https address.
      - For apt, a key with an address is fetched when it is missing or its address has changed.
    type: str
    default: ""
  suite:
    description: The suite, for apt.
    type: str
    default: stable
  components:
    description: The components, for apt.
    type: list
    elements: str
    default: [main]
  signed_metadata:
    description: Whether dnf verifies the signature of the metadata, too.
    type: bool
    default: false
  remove_outdated:
    description:
      - In place of O(dest), the file of a repository that a later task writes. It is removed if it
        has another address or login, if this module has not written it, or if O(url) is empty.
    type: path
extends_documentation_fragment: [b2ct.cloud.attributes]
"""

EXAMPLES = r"""
- name: Add a repository that needs credentials
  b2ct.cloud.package_source:
    dest: /etc/yum.repos.d/tools.repo
    url: https://packages.example.org/el9/x86_64
    gpg_key: https://packages.example.org/signing.key
    login: "{{ vault_tools_login }}"
"""

RETURN = ""

import re
import stat
from pathlib import Path
from typing import Any, Optional

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node.atomic import replace_file
from ansible_collections.b2ct.cloud.plugins.module_utils.package_access import (
    node_settings,
    with_settings,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.repository_login import (
    fetch_key,
    hide_logins,
    key_login,
    split_login,
)

_MANAGED_HEADER = "# Ansible managed"
#: Content and mode by file; None for a file that must not exist.
DesiredFiles = dict[Path, Optional[tuple[bytes, int]]]


def _read_if_exists(path: Path) -> str:
    return path.read_text("utf-8", "replace") if path.exists() else ""


def _managed_file(*lines: str, private: bool = False) -> tuple[bytes, int]:
    """Return (content, mode) of a file with the "Ansible managed" header and these lines."""
    return "".join(
        f"{line}\n" for line in (_MANAGED_HEADER, *lines)
    ).encode(), 0o600 if private else 0o644


def _login_file(dest: Path) -> Path:
    """Return the file in apt's auth.conf.d for the repository file ``dest``."""
    return dest.parents[1] / "auth.conf.d" / f"b2ct-{dest.stem}.conf"


def _login_lines(dest: Path, url: str, login: str) -> list[str]:
    """Return the lines for ``user:password`` in apt_auth.conf(5) or dnf.conf(5) syntax."""
    if not login:
        return []
    user, _, password = login.partition(":")
    if dest.suffix == ".repo":
        return [f"username={user}", f"password={password}"]
    lines = [f"machine {url.removeprefix('https://')}/", f"login {user}"]
    return [*lines, f"password {password}"] if password else lines


def _is_up_to_date(dest: Path, url: str, login: str) -> bool:
    """Return whether this module wrote the repository file, with this URL and credentials.

    A file that an installer wrote does not count: it trusts every key found at the key's URL.
    """
    text = _read_if_exists(dest) + (
        "" if dest.suffix == ".repo" else _read_if_exists(_login_file(dest))
    )
    urls = re.findall(r"^(?:URIs:|baseurl *=) *(\S+?)/*$", text, re.M)
    login_lines = re.findall(r"^(?:machine|login|username|password)\b.*", text, re.M)
    is_managed = text.startswith(_MANAGED_HEADER)
    return is_managed and urls == [url] and login_lines == _login_lines(dest, url, login)


def _dnf_files(params: dict[str, Any], dest: Path, url: str, login: str) -> DesiredFiles:
    """Return the content and mode of the .repo file for dnf."""
    key = params["gpg_key"]
    lines = (
        f"[{dest.stem}]",
        f"name={dest.stem}",
        f"{params.get('url_type', 'baseurl')}={url}",
        *_login_lines(dest, url, login),
        "enabled=1",
        "gpgcheck=1",
        f"repo_gpgcheck={int(params['signed_metadata'])}",
        "sslverify=1",
        f"gpgkey={'file://' if key.startswith('/') else ''}{key}",
    )
    text, mode = _managed_file(*lines, private=bool(login or split_login(key)[1]))
    # Apply package_access's edits now: a server inside the site is reached without the proxy.
    access = node_settings(dest.parents[2]) if len(dest.parents) > 2 else {}
    return {dest: (with_settings(text.decode(), access).encode(), mode)}


def _apt_key(module: AnsibleModule, dest: Path, url: str, login: str) -> tuple[Path, DesiredFiles]:
    """Return (path of apt's signing key, key files to write or delete).

    A local key is used in place. An installed key is kept unless the ``# Key:`` line of the
    repository file names another URL. Otherwise the key is downloaded, except in check mode.
    """
    key_source = module.params["gpg_key"]
    if key_source.startswith("/"):
        return Path(key_source), {}
    # apt chooses the format by the suffix.
    armoured, binary = (
        dest.parents[1] / "keyrings" / f"{dest.stem}.{suffix}" for suffix in ("asc", "gpg")
    )
    recorded_sources = re.findall(r"^# Key: (\S+)", _read_if_exists(dest), re.M)
    installed = [path for path in (armoured, binary) if path.exists()]
    if installed and recorded_sources in ([], [split_login(key_source)[0]]):
        return installed[0], {}
    if module.check_mode:
        return armoured, {armoured: (b"", 0o644)}
    key = fetch_key(module, key_source, key_login(key_source, url, login))
    path = armoured if b"BEGIN PGP PUBLIC KEY" in key else binary
    return path, {armoured: None, binary: None} | {path: (key, 0o644)}


def _apt_files(module: AnsibleModule, dest: Path, url: str, login: str) -> DesiredFiles:
    """Return the .sources file, the credentials file and any key files for apt."""
    params = module.params
    key_path, files = _apt_key(module, dest, url, login)
    files[_login_file(dest)] = (
        _managed_file(*_login_lines(dest, url, login), private=True) if login else None
    )
    files[dest] = _managed_file(
        f"# Key: {split_login(params['gpg_key'])[0]}",
        "Enabled: yes",
        "Types: deb",
        f"URIs: {url}",
        f"Suites: {params['suite']}",
        f"Components: {' '.join(params['components'])}",
        "Architectures: amd64",
        f"Signed-By: {key_path}",
    )
    return files


def _apply(module: AnsibleModule, files: DesiredFiles) -> bool:
    """Write and remove files, except in check mode; return whether any was different."""
    changed = False
    for path, desired in files.items():
        current = (path.read_bytes(), stat.S_IMODE(path.stat().st_mode)) if path.exists() else None
        changed |= current != desired
        if current == desired or module.check_mode:
            continue
        if desired is None:
            path.unlink()
            continue
        path.parent.mkdir(mode=0o755, exist_ok=True)
        replace_file(path, *desired)
    return changed


def _mask_credentials(text: str) -> str:
    """Return a repository file's text for the diff, with user names and passwords masked."""
    text = re.sub(r"://[^/\s]*@", "://********@", text)
    return re.sub(r"^((?:username|password) *=).*", r"\1********", text, flags=re.M)


def main() -> None:
    """Write an apt or dnf repository's files, with its credentials and signing key.

    With ``remove_outdated``, only delete that repository file, and only if it has another URL or
    other credentials, or was not written by this module.
    """
    module = AnsibleModule(
        argument_spec={
            "dest": {"type": "path"},
            "url": {"type": "str", "required": True},
            "url_type": {
                "type": "str",
                "choices": ["baseurl", "metalink", "mirrorlist"],
                "default": "baseurl",
            },
            "login": {"type": "str", "default": "", "no_log": True},
            "gpg_key": {"type": "str", "default": "", "no_log": False},
            "suite": {"type": "str", "default": "stable"},
            "components": {"type": "list", "elements": "str", "default": ["main"]},
            "signed_metadata": {"type": "bool", "default": False},
            "remove_outdated": {"type": "path"},
        },
        mutually_exclusive=[("dest", "remove_outdated")],
        required_one_of=[("dest", "remove_outdated")],
        supports_check_mode=True,
    )
    params = module.params
    hide_logins(module, params["url"], params["gpg_key"])
    dest = Path(params["dest"] or params["remove_outdated"])
    url, login = split_login(params["url"].rstrip("/"))
    login = params["login"].strip() or login
    files: DesiredFiles
    if dest.suffix not in (".repo", ".sources"):
        module.fail_json(msg=f"{dest} is not a repository file; give NAME.sources or NAME.repo")
    if params["remove_outdated"]:
        is_outdated = dest.exists() and not _is_up_to_date(dest, url, login)
        files = dict.fromkeys((dest, _login_file(dest)) if is_outdated else ())
    else:
        if not url.startswith("https://") or not params["gpg_key"].startswith(("https://", "/")):
            module.fail_json(msg=f"{url} and its gpg_key must be https:// addresses")
        if re.search(r"\s", login):
            module.fail_json(msg=f"the login of {url} has a blank; give it as user:password")
        if login and params["url_type"] != "baseurl":
            module.fail_json(msg=f"dnf would send the login to every mirror that {url} lists")
        if dest.suffix == ".repo":
            files = _dnf_files(params, dest, url, login)
        else:
            files = _apt_files(module, dest, url, login)
    before = _read_if_exists(dest)
    after = (files[dest] or (b"", 0))[0].decode() if dest in files else before
    diff = {"before_header": str(dest), "before": _mask_credentials(before)}
    diff |= {"after_header": str(dest), "after": _mask_credentials(after)}
    module.exit_json(changed=_apply(module, files), diff=diff)


if __name__ == "__main__":
    main()
