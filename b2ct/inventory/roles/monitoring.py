"""The role ``monitoring``: metrics, Prometheus, Nagios, and the status page."""

from __future__ import annotations

from typing import Any, Final

from b2ct.inventory.roles.mariadb import database_members
from b2ct.inventory.roles.opennebula import CERTIFICATE, control_nodes
from b2ct.inventory.shared import shared_list
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.paths import DATABASE_DUMPS, TLS_FOLDER
from b2ct.model.ports import NODE_EXPORTER_PORT, NRPE_PORT, SQUID_PORT, STATUS_PAGE_PORT
from b2ct.model.service import Ports, Secret
from b2ct.model.services.backup import BACKUP_NOTE

#: The name of the certificate of a node's NRPE.
NRPE_CERTIFICATE: Final = "nrpe"


def nrpe_certificate(site: Site, node: ResolvedNode) -> dict[str, Any] | None:
    """Return the certificate of a node's NRPE, for the role ``tls``."""
    if not (site.monitoring.enabled and site.monitoring.nagios):
        return None
    return {
        "name": NRPE_CERTIFICATE,
        "hosts": list(dict.fromkeys((node.fqdn, node.address))),
        "reload": ["nagios-nrpe-server.service", "nrpe.service"],
    }


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports for Prometheus, Nagios, and the status page of control nodes."""
    section = site.monitoring
    if not section.enabled:
        return ()
    open_ports = []
    prometheus_addresses = tuple(other.address for other in control_nodes(site) if other != node)
    if prometheus_addresses:
        open_ports.append(Ports("node exporter", (NODE_EXPORTER_PORT,), prometheus_addresses))
    if Role.CONTROL in node.roles:
        reader_networks = (*site.service_subnets, *map(str, section.readers))
        open_ports.append(Ports("status page", (STATUS_PAGE_PORT,), reader_networks))
    if section.nagios:
        open_ports.append(Ports("NRPE", (NRPE_PORT,), tuple(map(str, section.nagios))))
    return tuple(open_ports)


def site_variables(site: Site) -> dict[str, Any]:
    """Return the thresholds and the list of nodes, which are the same everywhere."""
    section = site.monitoring
    variables: dict[str, Any] = {"monitoring_enabled": section.enabled}
    if not section.enabled:
        return variables
    targets = [
        {"name": name, "address": node.address, "roles": [role.value for role in node.roles]}
        for name, node in site.resolved.items()
    ]
    variables |= {
        "monitoring_retention_days": section.retention_days,
        "monitoring_disk_percent": section.disk_percent,
        "monitoring_squid_hit_percent": section.squid_hit_percent,
        "monitoring_certificate_days": section.certificate_days,
        "monitoring_page_title": f"{site.site.name}: status",
        "monitoring_page_networks": [*site.service_subnets, *map(str, section.readers)],
        "monitoring_page_certificate": f"{TLS_FOLDER}/{CERTIFICATE}",
        "monitoring_nrpe_hosts": [str(address) for address in section.nagios],
        "monitoring_targets": shared_list("monitoring_targets", targets),
    }
    if section.nagios:
        variables["monitoring_nrpe_certificate"] = f"{TLS_FOLDER}/{NRPE_CERTIFICATE}"
    return variables


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return which services and backups a node monitors, and whether it runs Prometheus."""
    if not site.monitoring.enabled:
        return {}
    variables: dict[str, Any] = {
        "monitoring_address": node.service_address,
        "monitoring_server": Role.CONTROL in node.roles,
        "monitoring_squid_port": SQUID_PORT if Role.CACHE in node.roles else 0,
        "monitoring_libvirt": Role.HYPERVISOR in node.roles,
        "monitoring_opennebula": Role.CONTROL in node.roles,
    }
    if node.name in database_members(site) and node.name in site.database_nodes:
        variables["monitoring_backups"] = [
            {"name": "database", "files": f"{DATABASE_DUMPS}/*.sql.gz", "hours": 26}
        ]
    if Role.CONTROL in node.roles:
        variables |= _alert_receivers(site)
        if site.backup is not None:
            site_backup = {"name": "site", "files": BACKUP_NOTE, "hours": site.backup.hours}
            variables["monitoring_backups"] = [
                *variables.get("monitoring_backups", ()),
                site_backup,
            ]
    return variables


def _alert_receivers(site: Site) -> dict[str, Any]:
    """Return the variables that send alerts by mail and to a webhook.

    The ``webhook`` setting is either a URL, or the name of the vault variable that holds one.
    """
    mail = site.monitoring.mail
    webhook = site.monitoring.webhook
    variables: dict[str, Any] = {}
    if mail is not None:
        variables["monitoring_mail"] = mail.model_dump(mode="json", exclude_none=True)
        variables["monitoring_mail"].setdefault("sender", f"b2ct@{site.site.domain}")
        if mail.user:
            variables["monitoring_mail_password"] = Secret("vault_mail_password")
    if webhook is not None:
        variables["monitoring_webhook"] = webhook if "://" in webhook else Secret(webhook)
    return variables
