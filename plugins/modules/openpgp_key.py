"""The module ``b2ct.cloud.openpgp_key``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: openpgp_key
short_description: Installs an OpenPGP public key after checking its fingerprint
version_added: "0.1.0"
description:
  - Fetches a file of keys over TLS and installs the key with the given fingerprint, without any
    other key of that file.
  - Fetches nothing when the key is already installed. Removes other keys from the installed file.
requirements:
  - gpg (package C(gpg) of Debian, C(gnupg2) of Enterprise Linux)
options:
  url:
    description: URL of the key; https only.
    type: str
    required: true
  fingerprint:
    description: Fingerprint of the key, 40 hexadecimal digits.
    type: str
    required: true
  dest:
    description:
      - Path of the installed key. It is ASCII-armoured, for which apt requires a name with the
        suffix C(.asc).
    type: path
    required: true
  rpm:
    description: Whether to import the key into rpm, too.
    type: bool
    default: false
  repository:
    description: Address of the key's repository. If the key is on its server, it gets its login.
    type: str
    default: ""
  login:
    description: C(user:password) of O(repository).
    type: str
    default: ""
extends_documentation_fragment: [ansible.builtin.files, b2ct.cloud.attributes.no_diff]
"""

EXAMPLES = r"""
- name: Trust OpenNebula's repository
  b2ct.cloud.openpgp_key:
    url: https://downloads.opennebula.io/repo/repo2.key
    fingerprint: 0B2D385C7C9304B11A0367B905A05927906DC27C
    dest: /etc/apt/keyrings/opennebula.asc
    mode: "0644"
"""

RETURN = r"""
fingerprint:
  description: Fingerprint of the installed key.
  type: str
  returned: success
"""

from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.openpgp import KeyFileError, extract
from ansible_collections.b2ct.cloud.plugins.module_utils.repository_login import (
    fetch_key,
    hide_logins,
    key_login,
)


def _installed_or_fetched_key(module: AnsibleModule, installed: bytes, fingerprint: str) -> bytes:
    """Return the key from the installed file, or else download it from ``url``."""
    try:
        return extract(installed, fingerprint)
    except KeyFileError:
        url = module.params["url"]
        login = key_login(url, module.params["repository"], module.params["login"])
        try:
            return extract(fetch_key(module, url, login), fingerprint)
        except KeyFileError as error:
            module.fail_json(msg=f"{url}: {error}")
            raise


def _import_into_rpm(module: AnsibleModule, dest: Path, fingerprint: str) -> bool:
    """Import the key into rpm's database unless it is there; return whether it was missing.

    Before ansible-core 2.20.4 the module rpm_key passes all keys of rpm to gpg, which cannot read
    the version 6 keys of EL 10 (Ansible issue 86246).
    """
    rpm = module.get_bin_path("rpm", required=True)
    # The version of a gpg-pubkey package is the end of the key's fingerprint, or all of it.
    _, versions, _ = module.run_command([rpm, "-q", "--qf", "%{VERSION}\\n", "gpg-pubkey"])
    if any(fingerprint.endswith(version.upper()) for version in versions.split()):
        return False
    if not module.check_mode:
        module.run_command([rpm, "--import", str(dest)], check_rc=True)
    return True


def main() -> None:
    """Install only the OpenPGP key with the given fingerprint, optionally also into rpm."""
    module = AnsibleModule(
        argument_spec={
            "url": {"type": "str", "required": True},
            "fingerprint": {"type": "str", "required": True},
            "dest": {"type": "path", "required": True},
            "rpm": {"type": "bool", "default": False},
            "repository": {"type": "str", "default": ""},
            "login": {"type": "str", "default": "", "no_log": True},
        },
        add_file_common_args=True,
        supports_check_mode=True,
    )
    hide_logins(module, module.params["url"], module.params["repository"])
    fingerprint = module.params["fingerprint"].replace(" ", "").upper()
    dest = Path(module.params["dest"])
    if module.get_bin_path("gpg") is None:
        if module.check_mode:  # a real run installs the package before this task
            module.exit_json(changed=True, fingerprint=fingerprint)
        module.fail_json(
            msg="gpg is not installed; install the package gpg (Debian) or gnupg2 (RedHat family)"
        )
    installed = dest.read_bytes() if dest.exists() else b""
    key = _installed_or_fetched_key(module, installed, fingerprint)
    changed = key != installed
    if changed and not module.check_mode:
        temporary = Path(module.tmpdir) / "key"
        temporary.write_bytes(key)
        module.atomic_move(str(temporary), str(dest))
    if dest.exists():
        arguments = module.load_file_common_arguments(module.params)
        changed = module.set_fs_attributes_if_different(arguments, changed)
    if module.params["rpm"]:
        changed |= _import_into_rpm(module, dest, fingerprint)
    module.exit_json(changed=changed, fingerprint=fingerprint)


if __name__ == "__main__":
    main()
