"""Section ``machine_secrets``: files from the vault in the RAM disk of a virtual machine."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from b2ct.model.opennebula.cloud import CloudUser
from b2ct.model.types import Model, VaultName, matching

_FileName = Annotated[
    str, matching(r"^[A-Za-z0-9][A-Za-z0-9._@-]{0,99}$", "a file's name, without a folder")
]


class MachineSecrets(Model):
    """Files that the VM with this name gets in /run/secrets."""

    owner: CloudUser = Field(description="The VM's owner, from opennebula.users")
    files: dict[_FileName, VaultName] = Field(
        default_factory=dict,
        description="The vault variable with each file's content, by file name",
    )
    base64_files: dict[_FileName, VaultName] = Field(
        default_factory=dict,
        description="The same for binary files such as keytabs, base64-encoded in the vault",
    )
