"""Objects inside OpenNebula, such as hosts, images and users: part of section ``opennebula``."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import AfterValidator, BeforeValidator, Field

from b2ct.model.types import (
    NOT_A_BOOLEAN,
    HostName,
    MinisignKey,
    Model,
    SectionName,
    Size,
    Url,
    matching,
)
from b2ct.shared.node.network_drivers import FILTERING
from b2ct.shared.node.subjects import read_subject

#: The ``cloud_image`` that `b2ct image build SITE --worker` makes.
WORKER_IMAGE: Final = "worker"
#: OpenNebula creates these groups and users at its first start, the users with their passwords.
BUILTIN_GROUPS: Final = ("oneadmin", "users")
BUILTIN_USERS: Final = ("oneadmin", "serveradmin")
#: OpenNebula's network drivers that create a device on top of PHYDEV.
VLAN: Final = "802.1Q"
VXLAN: Final = "vxlan"
#: The drivers that apply security groups; the others accept them, and filter nothing.
FILTERING_DRIVERS: Final = FILTERING
#: Authentication drivers that set the groups of their users (DRIVER_MANAGED_GROUPS in oned.conf).
DIRECTORY_DRIVERS: Final = ("ldap", "saml")
#: The driver of the role identity, for users with a ``subject``.
CERTIFICATE_DRIVER: Final = "b2ct_x509"
#: The names under which `b2ct image publish` publishes images.
_PUBLISHED_NAME: Final = re.compile(r"[a-z0-9-]+-\d{8}-[0-9a-f]{12}")
#: The object names that oned accepts (its PoolObjectSQL, releases 6.10 and 7.4).
CloudName = Annotated[
    str,
    matching(
        r"^[^&|:\\\";/'#{}$<>\x00-\x1f]{1,128}$",
        "a name without & | : \\ \" ; / ' # { } $ < and >, 128 characters at most",
    ),
]
CloudUser = Annotated[
    str,
    matching(
        r"^[^&|:\\\";/'#{}$<>\s]{1,128}$",
        "a user's name without blanks and without & | : \\ \" ; / ' # { } $ < and >",
    ),
]
Mode = Annotated[str, matching(r"^[0-7]{3}$", "three octal digits: use 4, manage 2, admin 1")]
_Key = Annotated[
    str, matching(r"^[A-Z][A-Z0-9_]*$", "an attribute's name in capital letters, as OpenNebula's")
]
_Value = str | int | float | bool
Attributes = dict[_Key, _Value | dict[_Key, _Value] | list[_Value | dict[_Key, _Value]]]
_Limit = Annotated[float, Field(ge=0), NOT_A_BOOLEAN] | Literal["unlimited", "default"]
#: The message and hint for CLUSTER_IDS among a quota's limits.
NO_CLUSTER_IDS: Final = (
    "CLUSTER_IDS is not a limit",
    "write the limits of each cluster below its name: quota: {clusters: {NAME: {VMS: 2}}}",
)


def _refuse_cluster_id_list(limits: object) -> object:
    """Refuse a list of IDs in a quota's CLUSTER_IDS, with a hint to ``quota.clusters``.

    All values here are numeric limits, so ``100,101`` would be reported as a misspelt decimal
    number. A single ID passes here, and is reported by a rule of `b2ct check`.
    """
    if isinstance(limits, dict):
        cluster_ids = str(limits.get("CLUSTER_IDS", 0))
        if not cluster_ids.replace(".", "").isdigit():
            raise ValueError("; ".join(NO_CLUSTER_IDS))
    return limits


_Limits = Annotated[dict[_Key, _Limit], BeforeValidator(_refuse_cluster_id_list)]


def is_published(cloud_image: str) -> bool:
    """Return whether a ``cloud_image`` name is one that `b2ct image publish` creates."""
    return _PUBLISHED_NAME.fullmatch(cloud_image) is not None


class _Object(Model):
    attributes: Attributes = Field(
        default_factory=dict,
        description='Additional OpenNebula attributes; unlisted ones stay unchanged. A value "{{'
        ' vault_name }}" comes from the vault',
    )


class _Owned(_Object):
    owner: CloudUser | None = Field(None, description="Owner; default for new objects: oneadmin")
    group: CloudName | None = Field(None, description="Group; default for new objects: oneadmin")
    mode: Mode | None = Field(
        None, description="Octal permissions; default for new objects: OpenNebula's"
    )


class CloudCluster(_Object):
    """A cluster: hosts, and the datastores and networks that they use."""


class HostStatus(StrEnum):
    """Whether OpenNebula uses a host."""

    ENABLED = "enabled"
    DISABLED = "disabled"
    OFFLINE = "offline"


class CloudHost(_Object):
    """A hypervisor as an OpenNebula host."""

    cluster: CloudName | None = Field(None, description="Cluster; unchanged if omitted")
    status: HostStatus | None = Field(None, description="Host status; unchanged if omitted")
    drivers: Literal["kvm", "lxc", "qemu", "dummy"] = Field(
        "kvm", description="Monitoring and virtualization driver; dummy is for tests"
    )


class DatastoreType(StrEnum):
    """What a datastore holds."""

    IMAGE = "image"
    SYSTEM = "system"
    FILE = "file"
    BACKUP = "backup"


class CloudDatastore(_Owned):
    """A datastore. ``system``, ``default`` and ``files`` are built in, and need no entry."""

    type: DatastoreType | None = Field(
        None,
        description="Datastore type; default: unchanged for built-in ones, backup with restic or"
        " rsync, otherwise image",
    )
    ds_mad: str | None = Field(None, description="Datastore driver, such as fs; none for system")
    tm_mad: str | None = Field(
        None,
        description="Transfer driver; the default follows ds_mad, such as ceph. For fs and"
        " system: unchanged, or if new, ssh (6.10) or local (7.x)",
    )
    clusters: tuple[CloudName, ...] | None = Field(
        None, description="All clusters that use it; unchanged if omitted"
    )


class CloudRange(Model):
    """An OpenNebula address range."""

    type: Literal["IP4", "IP6", "IP4_6", "IP6_STATIC", "IP4_6_STATIC", "ETHER"] = Field(
        description="Address type"
    )
    size: Annotated[int, Field(ge=1), NOT_A_BOOLEAN] = Field(description="Number of addresses")
    ip: str | None = Field(None, description="First IPv4 address")
    ip6: str | None = Field(None, description="First IPv6 address")
    prefix_length: Annotated[int, Field(ge=1, le=128), NOT_A_BOOLEAN] | None = Field(
        None, description="IPv6 prefix length"
    )
    mac: str | None = Field(None, description="First MAC address")


class CloudNetwork(_Owned):
    """A virtual network.

    It inherits bridge, addresses, gateway and name servers from its entry in ``networks``, if any.
    Each network with ``vm_ranges`` gets a virtual network automatically.
    """

    network: SectionName | None = Field(
        None, description="Entry of networks; default: the one with the same name"
    )
    vn_mad: str = Field(
        "fw",
        description="Network driver: fw, 802.1Q and vxlan apply security groups, bridge does not",
    )
    bridge: str | None = Field(
        None, description="Bridge on the hypervisors; default: derived from nodes"
    )
    clusters: tuple[CloudName, ...] | None = Field(
        None, description="All clusters that use it; unchanged if omitted"
    )
    security_groups: tuple[CloudName, ...] | None = Field(
        None, description="All its security groups; unchanged if omitted"
    )
    ranges: tuple[CloudRange, ...] | None = Field(
        None, description="Address ranges; default: the network's vm_ranges"
    )

    def text(self, key: str) -> str | None:
        """Return the value of an OpenNebula attribute as text; None if absent or empty."""
        return str(self.attributes.get(key, "")).strip() or None

    def number(self, key: str) -> int | None:
        """Return the value of an attribute as an integer; None if absent or not a number."""
        text = self.text(key) or ""
        return int(text) if text.isdecimal() else None

    def is_enabled(self, key: str) -> bool:
        """Return whether an OpenNebula attribute is set to true or YES."""
        return self.attributes.get(key) is True or (self.text(key) or "").upper() == "YES"


class CloudPublisher(Model):
    """A trusted publisher of VM images."""

    address: Url = Field(description="URL of the image directory")
    key: MinisignKey = Field(description="The publisher's minisign public key")


class CloudImage(_Owned):
    """An image."""

    datastore: CloudName = Field("default", description="Datastore that holds it")
    type: Literal["os", "cdrom", "datablock", "kernel", "ramdisk", "context"] = Field(
        "os", description="Image type"
    )
    cloud_image: (
        Annotated[str, matching(r"^[a-z0-9][a-z0-9.-]*$", "an ID that `b2ct base list` shows")]
        | None
    ) = Field(
        None,
        description="Source: a distribution's cloud image such as debian-13-cloud (b2ct base"
        " list), worker (b2ct image build --worker), or a published image (b2ct image list URL)",
    )
    path: str | None = Field(None, description="Source file on the front-end, or URL")
    size: Size | None = Field(None, description="Size of a new, empty image")
    format: str | None = Field(None, description="Format of a new, empty image, such as qcow2")
    persistent: bool | None = Field(
        None, description="Whether a VM's changes are saved to the image"
    )
    existing: bool = Field(
        False,
        description="The image was created manually, and b2ct only checks that it exists. owner,"
        " datastore, type and persistent then describe it",
    )

    @property
    def has_known_datastore(self) -> bool:
        """Whether ``datastore`` really names the datastore that holds the image.

        For an image that was created by hand (``existing``), the default says nothing, so site.yml
        must set it.
        """
        return not self.existing or "datastore" in self.model_fields_set


class CloudTemplate(_Owned):
    """A VM template."""


class Quota(Model):
    """Each limit is a number, unlimited, or default. Unlisted limits stay unchanged."""

    vm: _Limits = Field(
        default_factory=dict, description="Such as VMS, CPU, MEMORY (in MB), SYSTEM_DISK_SIZE"
    )
    clusters: dict[CloudName, _Limits] = Field(
        default_factory=dict,
        description="The vm limits per cluster; since OpenNebula 7.0",
    )
    datastores: dict[CloudName, _Limits] = Field(
        default_factory=dict, description="SIZE (in MB) and IMAGES by datastore"
    )
    networks: dict[CloudName, _Limits] = Field(
        default_factory=dict, description="LEASES by virtual network"
    )
    images: dict[CloudName, _Limits] = Field(default_factory=dict, description="RVMS by image")


class DefaultQuota(Model):
    """The limits of users who have none of their own: a number, or unlimited."""

    vm: _Limits = Field(
        default_factory=dict,
        description="Default: VMS 10, CPU 20, MEMORY 51200 and SYSTEM_DISK_SIZE 512000 (in MB)",
    )
    each_datastore: _Limits = Field(
        default_factory=dict, description="Default: IMAGES 20 and SIZE 512000 (in MB)"
    )
    each_network: _Limits = Field(default_factory=dict, description="Default: LEASES 20")


_Resource = Literal[
    "VM", "HOST", "NET", "IMAGE", "USER", "TEMPLATE", "GROUP", "DATASTORE", "CLUSTER", "DOCUMENT",
    "ZONE", "SECGROUP", "VDC", "VROUTER", "MARKETPLACE", "MARKETPLACEAPP", "VMGROUP", "VNTEMPLATE",
    "BACKUPJOB",
]  # fmt: skip


class CloudGroup(_Object):
    """A group of users."""

    admins: tuple[CloudUser, ...] | None = Field(None, description="All its administrators")
    may_create: tuple[_Resource, ...] | None = Field(
        None,
        description="Resource types that its users may create; default: as with onegroup create",
    )
    quota: Quota | None = Field(None, description="Combined limits for all its users")


def _validate_subject_dn(text: str) -> str:
    """Validate a certificate's subject DN, and return it unchanged."""
    try:
        read_subject(text)
    except ValueError:
        raise ValueError(
            f"{text!r} is not a subject DN; write one such as /O=Lab/CN=Ada King"
        ) from None
    return text


class CloudAccount(_Object):
    """An OpenNebula user. The password is in vault_opennebula_user_passwords."""

    groups: tuple[CloudName, ...] = Field(
        ("users",), min_length=1, description="All groups, the primary one first"
    )
    auth_driver: str = Field("core", description="Authentication driver")
    subject: Annotated[str, AfterValidator(_validate_subject_dn)] | None = Field(
        None,
        description="Subject DN of the certificate that replaces the password, as OpenSSL prints"
        " it; see identity.x509",
    )
    enabled: bool | None = Field(None, description="Whether the user may log in, unless banned")
    quota: Quota | None = Field(None, description="Limits for this user")


class Right(StrEnum):
    """What an ACL rule allows."""

    USE = "USE"
    MANAGE = "MANAGE"
    ADMIN = "ADMIN"
    CREATE = "CREATE"


class CloudAcl(Model):
    """An ACL rule."""

    users: Annotated[str, matching(r"^(\*|[@#].+)$", "'*', '@group' or '#user', in quotes")] = (
        Field(description="Who: '*', '@group' or '#user', in quotes")
    )
    resources: tuple[_Resource, ...] = Field(min_length=1, description="Resource types")
    which: Annotated[
        str, matching(r"^(\*|[@#%].+)$", "'*', '@group', '%cluster' or '#name', in quotes")
    ] = Field("*", description="Which resources: '*', '@group', '%cluster' or '#name', in quotes")
    rights: tuple[Right, ...] = Field(min_length=1, description="Permitted operations")

    @property
    def scope(self) -> tuple[object, ...]:
        """Whom and what the rule concerns, in a form that can be compared with other rules.

        The tuple holds the users, the resource types and the resource selector. A deployment keeps
        one rule for each scope.
        """
        # In a rule about users, '#name' selects a user.
        which = _selector_by_id(self.which, "#") if self.resources == ("USER",) else self.which
        return (
            _selector_by_id(self.users, "@#"),
            frozenset(self.resources),
            _selector_by_id(which, "@%"),
        )


def _selector_by_id(selector: str, prefixes: str) -> str:
    """Normalize an ACL selector: replace the name of a built-in object with its ID.

    A selector is ``@group``, ``#user`` or ``%cluster``. Built-in objects have the same IDs in every
    OpenNebula: their positions in the lists of names. Names are replaced only after one of the
    ``prefixes``. A numeric ID loses its leading zeros.
    """
    prefix = selector[:1]
    name = selector[1:]
    builtins_by_prefix = {"@": BUILTIN_GROUPS, "#": BUILTIN_USERS, "%": ("default",)}
    builtin_names = builtins_by_prefix[prefix] if prefix in prefixes else ()
    if name in builtin_names:
        return f"{prefix}{builtin_names.index(name)}"
    if name.isdigit():
        return prefix + (name.lstrip("0") or "0")
    return selector


class SecurityRule(Model):
    """A rule of a security group."""

    protocol: Literal["tcp", "udp", "icmp", "icmpv6", "ipsec", "all"] = Field(
        description="Protocol"
    )
    direction: Literal["inbound", "outbound"] = Field(description="Traffic direction")
    ports: (
        Annotated[
            str,
            matching(r"^(\d+([:-]\d+)?, ?)*\d+([:-]\d+)?$", "ports such as '22,8000:8080'"),
            AfterValidator(lambda ports: ports.replace("-", ":").replace(" ", "")),
        ]
        | None
    ) = Field(None, description="TCP or UDP ports, such as '22,8000:8080'; default: all")
    first: str | None = Field(None, description="First remote address")
    size: Annotated[int, Field(ge=1), NOT_A_BOOLEAN] | None = Field(
        None, description="Number of addresses, starting at first"
    )

    def opens(self, direction: str, port: int) -> bool:
        """Return whether the rule allows TCP to a port, for at least some addresses."""
        if self.direction != direction or self.protocol not in ("tcp", "all"):
            return False
        ranges = (part.partition(":") for part in (self.ports or "0:65535").split(","))
        return any(int(first) <= port <= int(last or first) for first, _, last in ranges)


class CloudSecurityGroup(_Owned):
    """A security group."""

    description: str | None = Field(None, description="The group's purpose")
    rules: tuple[SecurityRule, ...] = Field(min_length=1, description="All its rules")


class CloudHook(_Object):
    """A command that OpenNebula runs on an event."""

    type: Literal["state", "api"] = Field(
        "state", description="Trigger: a resource state, or an API call"
    )
    resource: Literal["VM", "HOST", "IMAGE", "NET"] | None = Field(
        None, description="Resource type whose state triggers it"
    )
    event: Literal["PROLOG", "RUNNING", "SHUTDOWN", "STOP", "DONE", "UNKNOWN", "CUSTOM"] | None = (
        Field(None, description="VM event that triggers it")
    )
    state: str | None = Field(None, description="State that triggers it, such as ERROR of a HOST")
    lcm_state: str | None = Field(None, description="LCM state of a VM, with event CUSTOM")
    call: str | None = Field(None, description="API call that triggers it, such as one.vm.allocate")
    command: str = Field(
        min_length=1, description="Command, relative to the front-end's hooks directory"
    )
    arguments: str | None = Field(None, description="Arguments, such as $TEMPLATE -m -p 5")
    arguments_stdin: bool | None = Field(None, description="Whether to pass the arguments on stdin")
    remote: bool | None = Field(None, description="Whether it runs on the host")


class CloudBackupJob(_Owned):
    """Scheduled VM backups."""

    datastore: CloudName = Field(description="A backup datastore")
    machines: tuple[Annotated[int, Field(ge=0), NOT_A_BOOLEAN], ...] | None = Field(
        None, description="IDs of all its VMs, in order; unchanged if omitted"
    )
    time: Annotated[str, matching(r"^([01][0-9]|2[0-3]):[0-5][0-9]$", "a time such as 02:30")] = (
        Field("03:00", description="Start time, in the control nodes' time zone")
    )
    days: tuple[Literal["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"], ...] | None = Field(
        None, min_length=1, description="Days of the week; default: every day"
    )
    keep: Annotated[int, Field(ge=1, le=10000), NOT_A_BOOLEAN] = Field(
        7, description="Number of backups to keep per VM"
    )


class CloudObjects(Model):
    """Objects inside OpenNebula. b2ct changes only what is written here, and removes nothing."""

    clusters: dict[CloudName, CloudCluster] = Field(
        default_factory=dict, description="Clusters by name"
    )
    hosts: dict[HostName, CloudHost] = Field(
        default_factory=dict,
        description="Hosts by node name; unlisted hypervisors are added too",
    )
    datastores: dict[CloudName, CloudDatastore] = Field(
        default_factory=dict, description="Datastores by name"
    )
    virtual_networks: dict[CloudName, CloudNetwork] = Field(
        default_factory=dict, description="Virtual networks by name"
    )
    security_groups: dict[CloudName, CloudSecurityGroup] = Field(
        default_factory=dict, description="Security groups by name"
    )
    publishers: dict[SectionName, CloudPublisher] = Field(
        default_factory=dict,
        description="Trusted publishers of VM images, by name",
    )
    images: dict[CloudName, CloudImage] = Field(default_factory=dict, description="Images by name")
    templates: dict[CloudName, CloudTemplate] = Field(
        default_factory=dict, description="VM templates by name"
    )
    test_template: CloudName | None = Field(
        None,
        description="Template for the test VM of `b2ct verify` and `b2ct vm try`; without it,"
        " `b2ct verify` starts none",
    )
    groups: dict[CloudName, CloudGroup] = Field(default_factory=dict, description="Groups by name")
    users: dict[CloudUser, CloudAccount] = Field(default_factory=dict, description="Users by name")
    default_quota: DefaultQuota = Field(
        default_factory=DefaultQuota, description="Limits of each user who has none of their own"
    )
    acls: tuple[CloudAcl, ...] = Field((), description="ACL rules")
    hooks: dict[CloudName, CloudHook] = Field(default_factory=dict, description="Hooks by name")
    backup_jobs: dict[CloudName, CloudBackupJob] = Field(
        default_factory=dict, description="Backup jobs by name"
    )
