"""Unsafe choices that b2ct sets up only if ``site.accepted_risks`` names them."""

from __future__ import annotations

from enum import StrEnum


class Risk(StrEnum):
    """The name of an unsafe choice. ``b2ct check`` explains it where a site makes it."""

    BATCH_HOMES_FAIL_OVER = "batch_homes_fail_over"
    BATCH_HOMES_ON_SYSTEM_DISK = "batch_homes_on_system_disk"
    DEBIAN_SOURCES_REPLACED = "debian_sources_replaced"
    DHCP_SERVICE_PORTS = "dhcp_service_ports"
    ENCRYPTION_KEY_IN_SITE = "encryption_key_in_site"
    GROUP_ADMINS_AS_ONEADMIN = "group_admins_as_oneadmin"
    LITERAL_BRACES = "literal_braces"
    NFS_SOFT_MOUNT = "nfs_soft_mount"
    OPEN_VSWITCH = "open_vswitch"
    PASSWORD_IN_URL = "password_in_url"  # noqa: S105 - the name of a risk
    PCI_NICS = "pci_nics"
    PUBLIC_APPLIANCES = "public_appliances"
    SAML_LOGIN = "saml_login"
