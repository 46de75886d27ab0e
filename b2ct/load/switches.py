"""The attributes that OpenNebula reads as booleans or quantities; all others are text.

The names are from its oned.conf, its drivers and its template reference. Some of its scripts
compare with YES in capitals, so ``yes`` is not passed on as it is written.
"""

from __future__ import annotations

import re
from typing import Final

BOOLEAN_ATTRIBUTE: Final = re.compile(
    r"""ACPI | ALLOW_(?:DOWNLOADS|ORPHANS) | APIC | ARGUMENTS_STDIN | ATS | AUTOMATIC_\w*VLAN_ID
    | AUTOSTART | B2CT_EPHEMERAL | BACKUP_VOLATILE | CACHE_ENABLE | CLEANUP_MEMORY_ON_STOP | CLONE
    | COLD_MIGRATE | CONTEXT_ALLOW_ETH_UPDATES | CPU_HOT_ADD_ENABLED | DATASTORE_CAPACITY_CHECK
    | DRIVER_MANAGED_GROUP(?:S|_ADMIN) | DS_(?:LIVE_)?MIGRATE(?:_SNAP)? | DNS_HOSTNAME
    | ENABLE_OTHER_PERMISSIONS | EXTERNAL | FILTER_(?:IP|MAC)_SPOOFING | FLOATING_(?:IP|ONLY)
    | GROW_ROOTFS | GUEST_AGENT | HYPERV | IGNORE_SWAP | INTERACTIVE | IOMMU | KEEP_SNAPSHOTS
    | LIVE_RESIZE | LOCALTIME | LVM_THIN_ENABLE | MAC_GLOBAL_SPACE | MEMORY_HOT_ADD_ENABLED
    | NETWORK | NFS_AUTO_ENABLE | NO_DECOMPRESS | PAE | PASSWORD_(?:CHANGE|REQUIRED)
    | PERSISTENT(?:_ONLY|_SNAPSHOTS)? | PUBLIC | Q35_NUMA_PCIE | RANDOM_PASSWD | RDP | READONLY
    | RECREATE_RUN | REMOTE | REPORT_READY | (?:RESTIC|RSYNC)_SPARSIFY | SAVE | SHAREABLE | SHARED
    | SHOWBACK_ONLY_RUNNING | SPARSE | SSH | SUPPORT_SHAREABLE | SYNC_TIME | TOKEN
    | USE_VMS_LOCATION | VM_SUBMIT_ON_HOLD | ZERO_LVM_ON_(?:CREATE|DELETE)""",
    re.VERBOSE,
)
#: Attributes that hold a quantity, whose digits may be grouped: 10_240.
QUANTITY_ATTRIBUTE: Final = re.compile(
    r"\w*(?:CPU|MEM|MEMORY|SIZE|_MB|_MAX|_SEC|_BW|_KB|_COST|_TIME|MTU|VLAN_ID)"
)
