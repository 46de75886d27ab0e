"""Hash the inputs of roles, so that a receipt shows whether any of them has changed."""

from __future__ import annotations

import hashlib
import hmac
import json
from collections.abc import Collection, Iterable
from typing import Final
from uuid import uuid4

from b2ct.declarations.stages import OWN_ROLE, StageRole
from b2ct.deploy.profiles import ALL, NEARBY_HOSTS, release_fingerprint, role_profile
from b2ct.deploy.receipts import Receipts
from b2ct.documents.leaves import leaves
from b2ct.inventory import LOCAL_FILES
from b2ct.inventory.shared import SITE_FILE, SharedValue

#: The variables with a host's address and name, which other hosts use.
_HOST_NAME_VARIABLES: Final = frozenset({"ansible_host", "b2ct_fqdn"})


class InputHashes:
    """The hashes of the roles' inputs, on the hosts whose ``receipts`` were read.

    ``key`` is the HMAC key, from :func:`derive_hash_key`. ``site_digest`` is the hash of the site's
    directory, on which the site's custom playbooks depend.
    """

    def __init__(self, receipts: Receipts, key: bytes, site_digest: str = "") -> None:
        self.receipts = receipts
        self._key = key
        self._site_digest = site_digest
        targets = receipts.fleet.targets
        self._local_files = targets[0].variables.get(LOCAL_FILES, {}) if targets else {}
        self._local_values = list(leaves(self._local_files))
        # Many hosts need these hashes. Without caches, the work would be quadratic in their number.
        self._shared_value_hashes: dict[int, str] = {}
        self._member_hashes: dict[StageRole, str | None] = {}
        self._peer_hashes: dict[tuple[StageRole, str], tuple[str, str] | None] = {}

    def receipt_hash(self, role: StageRole, host: str, absent: Collection[str]) -> str | None:
        """Return the role's main hash and then those of its steps; None if inputs are unknown."""
        main_hash = self.main_hash(role, host)
        steps = role_profile(role.name).steps
        return main_hash and main_hash + "".join(
            self.step_hash(role, host, file, absent) for file in steps
        )

    def main_hash(self, role: StageRole, host: str) -> str | None:
        """Return the hash of a role's inputs on a host, or None if some of them are unknown.

        It covers the code of b2ct and of the role, the role's variables, the host's system and
        identity, and the other hosts that the role depends on. It omits the inputs of steps.
        """
        profile = role_profile(role.name)
        values = self._member_hash(role) if profile.together else self._values(host, profile.inputs)
        peer_hashes = self.peer_hashes(role, profile.others) if profile.others else ("", "")
        if values is None or not profile.hash or peer_hashes is None:
            return None
        peer_identities, peer_groups = peer_hashes
        reply = self.receipts.replies[host]
        host_details = [host, reply["system"], reply["identity"], peer_identities]
        if "groups" in profile.inputs:
            host_details.append([peer_groups, self.receipts.targets[host].groups])
        # Append the checksum of the system archive that this workstation built for the role. Hashes
        # are compared by prefix, so a workstation without an archive accepts any.
        archive_hash: str = self._local_files.get(f"roles/{role.name}", {}).get("sha256", "")
        inputs = [str(role), release_fingerprint(), profile.hash, host_details, values]
        return self._hmac(inputs) + archive_hash

    def step_hash(self, role: StageRole, host: str, file: str, absent: Collection[str]) -> str:
        """Return the hash of a step's inputs; if one is unknown, a hash that never matches again.

        If the role depends on other hosts, the hash covers the identities of all hosts. These count
        as unknown if any host is ``absent``.
        """
        profile = role_profile(role.name)
        values = self._values(host, profile.steps[file])
        peers_hash: str | None = ""
        if profile.others:
            peer_hashes = self.peer_hashes(role, ALL)
            peers_hash = peer_hashes[0] if peer_hashes and not absent else None
        salt = uuid4().hex if None in (values, peers_hash) else ""
        return self._hmac([file, values, peers_hash, salt])

    def peer_hashes(self, role: StageRole, host_scope: str) -> tuple[str, str] | None:
        """Return two hashes of the hosts a role depends on; None if one of them is missing.

        The first covers their identities, names and addresses; the second their groups.
        """
        if (role, host_scope) not in self._peer_hashes:
            self._peer_hashes[role, host_scope] = self._hash_peers(role, host_scope)
        return self._peer_hashes[role, host_scope]

    def _hash_peers(self, role: StageRole, host_scope: str) -> tuple[str, str] | None:
        receipts = self.receipts
        peers = identified = receipts.needed_hosts(role, host_scope)
        if host_scope == NEARBY_HOSTS and role_profile(role.name).together:
            # Ignore hypervisors' identities, so that one may be down: if it is replaced, its own
            # missing receipt makes the role due on all members.
            identified = peers - receipts.hypervisors
        if not (peers.issubset(receipts.targets) and identified.issubset(receipts.replies)):
            return None
        details = {}
        for host in peers:
            identity = receipts.replies[host]["identity"] if host in identified else None
            details[host] = [identity, self._values(host, _HOST_NAME_VARIABLES)]
        groups = receipts.fleet.groups
        peers_by_group = {group: sorted(peers.intersection(groups[group])) for group in groups}
        return self._hmac(details), self._hmac(peers_by_group)

    def _member_hash(self, role: StageRole) -> str | None:
        """Return the hash of a role's variables on all its hosts; None if one is unknown.

        For the site's custom playbooks, it covers every variable, and the site's directory.
        """
        if role not in self._member_hashes:
            members = self.receipts.members(role)
            if role.name == OWN_ROLE:
                values = {host: self._all_values(host) for host in members}
                self._member_hashes[role] = self._hmac([self._site_digest, values])
            else:
                inputs = role_profile(role.name).inputs
                values = {host: self._values(host, inputs) for host in members}
                self._member_hashes[role] = None if None in values.values() else self._hmac(values)
        return self._member_hashes[role]

    def _values(self, host: str, names: frozenset[str]) -> object:
        """Return a host's variables for hashing; None if only a playbook run can evaluate one."""
        target = self.receipts.targets[host]
        if target.unknown & names:
            return None
        # Skip empty strings: that is the default of variables that only some workstations set.
        set_names = [name for name in names if target.variables.get(name, "") != ""]
        return self._condense({name: target.variables[name] for name in set_names})

    def _all_values(self, host: str) -> object:
        """Return a host's variables and secrets, except workstation and login settings.

        The hash of the site's directory covers the variables that only a playbook run can evaluate.
        """
        target = self.receipts.targets[host]
        names = (name for name in target.variables if not name.startswith(("ansible_", "__b2ct")))
        return [self._values(host, frozenset(names) - {SITE_FILE}), target.secrets]

    def _condense(self, value: object) -> object:
        """Return a variable's value in the form that is hashed.

        Each large part that hosts share is replaced by its cached hash, to save time. Parts that
        are specific to this workstation are dropped, so that receipts are valid for every admin.
        """
        if isinstance(value, SharedValue):
            if id(value.whole) not in self._shared_value_hashes:
                self._shared_value_hashes[id(value.whole)] = self._hmac(value.whole)
            return [self._shared_value_hashes[id(value.whole)], value.without]
        if isinstance(value, dict):
            local_values = self._local_values
            return {
                key: self._condense(item) for key, item in value.items() if item not in local_values
            }
        return [self._condense(item) for item in value] if isinstance(value, list) else value

    def _hmac(self, content: object) -> str:
        """Return the HMAC-SHA256 of a value's JSON form."""
        text = json.dumps(content, sort_keys=True)
        return hmac.new(self._key, text.encode(), hashlib.sha256).hexdigest()


def derive_hash_key(passwords: Iterable[bytes], site_name: str) -> bytes:
    """Derive the HMAC key for a site's receipts from its vault passwords.

    The hashed inputs include vault secrets. Without the vault passwords, nobody can test a guessed
    secret against a hash, and scrypt makes guessing those passwords slow.
    """
    return hashlib.scrypt(
        b"\0".join(sorted(set(passwords))), salt=f"b2ct {site_name}".encode(), n=1 << 14, r=8, p=1
    )
