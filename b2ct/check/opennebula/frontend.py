"""Rules about OpenNebula's front-end: its settings, and whether its clients can use it."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator, Mapping
from importlib import resources
from typing import Any, Final
from urllib.parse import urlsplit

from b2ct.check.named import each_value
from b2ct.check.report import Report, short_list
from b2ct.derived.pair import front_end_pair, front_end_url
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import RESERVED_SETTINGS, Role, Site
from b2ct.model.nodes.risks import Risk
from b2ct.model.opennebula.cloud import BUILTIN_USERS, DIRECTORY_DRIVERS
from b2ct.model.opennebula.lines import LINES, is_newer_than_table, line_of
from b2ct.model.ports import CONSOLE_PORTS, HTTPS_PORT, ONEGATE_PORT
from b2ct.shared.suggest import did_you_mean

_SETTINGS_PATH: Final = ("opennebula", "settings")
_DOCS_PAGE: Final = "docs/reference/opennebula.md"
#: The values that the role sets in VM_MAD for hosts with the dummy drivers.
_DUMMY_VM_MAD: Final = {"SUNSTONE_NAME": "Testing", "EXECUTABLE": "one_vmm_dummy", "TYPE": "xml"}
_LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")
#: The address at which guests find the ``:tproxy:`` proxy of OpenNebulaNetwork.conf.
_TRANSPARENT_PROXY: Final = "169.254.16.9"
_REMOTE_SCRIPTS: Final = "/var/tmp/one"  # noqa: S108 - upstream's default


@functools.cache
def oned_attributes() -> dict[str, tuple[str, tuple[str, ...]]]:
    """Return (kind, release lines that read it) for each attribute of oned.conf, by name.

    The kind is ``value`` (one value), ``keys`` (one vector), ``named`` (several vectors, each with
    a NAME) or ``list`` (several single values).
    """
    text = resources.files("b2ct.check").joinpath("data", "oned.txt").read_text("utf-8")
    rows = (line.split() for line in text.splitlines() if not line.startswith("#"))
    return {name: (kind, tuple(lines or LINES)) for name, kind, *lines in rows}


def check_oned_settings(report: Report) -> None:
    """Check that each setting is valid in oned.conf, is not overwritten, and has an effect."""
    version = report.site.opennebula.version
    kind_by_name = {
        attribute: kind
        for attribute, (kind, lines) in oned_attributes().items()
        if line_of(version).name in lines
    }
    for name, value in report.site.opennebula.settings.items():
        path = (*_SETTINGS_PATH, name)
        if name in RESERVED_SETTINGS:
            report.problem(
                path, f"b2ct itself sets {name}", f"remove it; see {_DOCS_PAGE} for what decides it"
            )
            continue
        if name not in kind_by_name and not is_newer_than_table(version):
            report.note(
                path,
                f"oned {version} does not read {name}",
                did_you_mean(name, kind_by_name) or "remove it: settings are for oned.conf only",
                depends_on=[("opennebula", "version")],
            )
        if isinstance(value, tuple) and kind_by_name.get(name) not in ("named", "list"):
            report.problem(path, "occurs only once in oned.conf", "write it without the list")
            continue
        seen_names = set()
        for item_path, item in each_value(path, value):
            _check_value_texts(report, item_path, item)
            if _check_value_form(report, item_path, name, kind_by_name.get(name), item):
                _note_setting_effect(report, item_path, name, item)
            if isinstance(item, dict) and "NAME" in item:
                if str(item["NAME"]) in seen_names:
                    report.problem(item_path, f"{item['NAME']} is named twice", "join the two")
                seen_names.add(str(item["NAME"]))


def _check_value_texts(report: Report, path: YamlPath, value: object) -> None:
    """Report values with template braces or a final backslash, which oned.conf cannot take."""
    text_by_key = value if isinstance(value, dict) else {"": value}
    for key, text in text_by_key.items():
        text_path = (*path, key) if key else path
        if re.search(r"\{\{.*\}\}", str(text)):
            report.risk(
                Risk.LITERAL_BRACES,
                text_path,
                "is written to oned.conf with its braces: settings take no variables",
                "write the value itself, or edit oned.conf on the control nodes for a secret",
            )
        if isinstance(text, str) and text.endswith("\\"):
            report.problem(
                text_path,
                "ends in a backslash, which oned.conf does not support",
                "leave the backslash out",
            )


def _check_value_form(
    report: Report, path: YamlPath, name: str, kind: str | None, value: object
) -> bool:
    """Return whether a value has the structure that oned.conf expects; report it if not.

    ``kind`` is the expected structure: ``value`` or ``list`` for plain values, ``keys`` for a
    vector, ``named`` for a vector with a NAME, and None for an unknown attribute.
    """
    if kind in ("value", "list") and isinstance(value, dict):
        report.problem(path, "has no keys in oned.conf", f"write {name}: VALUE")
    elif kind == "keys" and not isinstance(value, dict):
        report.problem(path, "has keys in oned.conf", f"write {name}: {{KEY: VALUE}}")
    elif kind == "named" and not (isinstance(value, dict) and "NAME" in value):
        report.problem(
            path,
            "occurs several times in oned.conf",
            f"say which one to change or add: {name}: {{NAME: DRIVER, KEY: VALUE}}",
        )
    else:
        return True
    return False


def _note_setting_effect(report: Report, path: YamlPath, name: str, value: Any) -> None:  # noqa: ANN401 - YAML
    """Note an oned.conf setting that b2ct overwrites, or that conflicts with b2ct's setup.

    In the messages, "the guard" is b2ct's API filter in front of oned.
    """
    first_port, last_port = map(int, CONSOLE_PORTS.split("-"))
    hosts = report.site.opennebula.hosts.values()
    if (
        name == "VM_MAD"
        and value["NAME"] == "dummy"
        and any(host.drivers == "dummy" for host in hosts)
    ):
        overwritten_keys = [
            key for key, enforced in _DUMMY_VM_MAD.items() if value.get(key, enforced) != enforced
        ]
        for key in overwritten_keys:
            report.note((*path, key), "b2ct overwrites it for the hosts of dummy", "remove it")
    elif name == "IM_MAD" and value.get("NAME", "monitord") != "monitord":
        report.note(path, "oned uses only the one named monitord", "edit /etc/one/monitord.conf")
    elif name == "AUTH_MAD":
        kept_drivers = {"server_b2ct", *report.site.opennebula.server_accounts.values()}
        for driver in map(str.strip, str(value.get("AUTHN", "")).split(",")):
            if driver.startswith("server") and driver not in kept_drivers:
                report.note(
                    (*path, "AUTHN"),
                    f"b2ct leaves out {driver}, for the guard",
                    "remove it, or name its account in opennebula.server_accounts",
                    depends_on=[("opennebula", "server_accounts")],
                )
    elif name == "SESSION_EXPIRATION_TIME" and str(value) != "0":
        report.note(path, "b2ct overwrites it with 0, for the guard", "remove it")
    elif name.startswith("RAFT"):
        report.note(path, "has no effect: b2ct runs one oned at a time", "remove it")
    elif name == "SCRIPTS_REMOTE_DIR" and str(value).rstrip("/") != _REMOTE_SCRIPTS:
        features = "OpenNebula's VM backups, the image cache and the quarantine"
        report.note(path, f"{features} work only with {_REMOTE_SCRIPTS}", "remove it")
    elif name == "ONE_KEY":
        report.risk(
            Risk.ENCRYPTION_KEY_IN_SITE,
            path,
            "replaces /var/lib/one/.one/one_key; with another key, stored secrets are unreadable",
            "keep the key only in that file",
        )
    elif name == "VNC_PORTS":
        start = str(value.get("START", first_port))
        if not (start.isdecimal() and first_port <= int(start) <= last_port):
            report.note(
                (*path, "START"),
                f"the hypervisors' firewall opens only the ports {CONSOLE_PORTS} for consoles",
                "remove it, or open the others with base_firewall_extra_rules",
            )


def check_server_accounts(report: Report) -> None:
    """Check that only users in ``opennebula.server_accounts`` have a ``server`` auth driver.

    Such an account can act for other users. That is refused if a group has admins: they
    could then act as oneadmin.
    """
    cloud = report.site.opennebula
    path = ("opennebula", "server_accounts")
    for name, user in cloud.users.items():
        driver = user.auth_driver
        driver_path = ("opennebula", "users", name, "auth_driver")
        if name == "serveradmin" and "auth_driver" in user.model_fields_set:
            report.note(
                driver_path, "has no effect: serveradmin has the guard's driver", "remove it"
            )
        elif driver.startswith("server") and cloud.server_accounts.get(name) != driver:
            is_built_in = name in BUILTIN_USERS
            report.note(
                driver_path,
                f"oned does not accept the driver {driver} for {name}",
                "remove it" if is_built_in else "name the account in opennebula.server_accounts",
                depends_on=[path],
            )
    for name in cloud.server_accounts.keys() & set(BUILTIN_USERS):
        report.problem((*path, name), "is one of OpenNebula's own accounts", "remove it")
    groups_with_admins = [group_name for group_name, group in cloud.groups.items() if group.admins]
    if cloud.server_accounts and groups_with_admins:
        report.risk(
            Risk.GROUP_ADMINS_AS_ONEADMIN,
            path,
            f"lets the administrators of the group {groups_with_admins[0]} act as oneadmin",
            "remove it, or the groups' admins; see docs/reference/api-filter.md, Token checks",
            depends_on=[("opennebula", "groups")],
        )


def check_onegate_endpoint(report: Report) -> None:
    """Note a custom ONEGATE_ENDPOINT that does not lead guests to nginx.

    b2ct serves OneGate only through nginx on the control nodes, over HTTPS.
    """
    site = report.site
    endpoint = site.opennebula.settings.get("ONEGATE_ENDPOINT")
    if endpoint is None or isinstance(endpoint, dict | tuple) or not site.with_role(Role.CONTROL):
        return
    path = (*_SETTINGS_PATH, "ONEGATE_ENDPOINT")
    hint = f"remove it to use {front_end_url(site)}, or write another address of nginx in this form"
    try:
        url = urlsplit(str(endpoint))
        port = url.port or HTTPS_PORT
    except ValueError:
        url, port = urlsplit(""), HTTPS_PORT
    is_nginx_url = (
        url.scheme == "https"
        and port == HTTPS_PORT
        and url.path in ("", "/", "/onegate", "/onegate/")
    )
    if url.scheme not in ("http", "https") or not url.hostname or url.hostname in _LOOPBACK:
        report.note(path, f"guests cannot reach OneGate at {endpoint!r}", hint)
    elif url.hostname == _TRANSPARENT_PROXY:
        report.note(
            path,
            "b2ct does not set up OpenNebula's transparent proxy, so guests do not reach OneGate"
            f" at {url.hostname}",
            hint,
        )
    elif url.hostname in _control_node_hosts(site) and not is_nginx_url:
        report.note(path, f"nothing serves OneGate at {endpoint}: it is behind nginx", hint)
    elif port == ONEGATE_PORT:
        message = f"b2ct opens port {ONEGATE_PORT} to no other host: OneGate is behind nginx"
        report.note(path, message, hint)


def _control_node_hosts(site: Site) -> set[str]:
    """Return the names and addresses that lead to a control node."""
    nodes = [node for node in site.resolved.values() if Role.CONTROL in node.roles]
    ha_pair = front_end_pair(site)
    hosts = set(site.opennebula.names)
    for node in nodes:
        hosts |= {node.name, node.fqdn}
        for link in node.links:
            hosts.update(link.fixed)
    if ha_pair:
        hosts.add(str(ha_pair.address.ip))
    return hosts


def _auth_driver_settings(site: Site) -> list[tuple[YamlPath, object]]:
    """Return the path and value of each setting that can name an authentication driver."""
    cloud = site.opennebula
    return [
        ((*_SETTINGS_PATH, "DEFAULT_AUTH"), cloud.settings.get("DEFAULT_AUTH")),
        *(
            (("opennebula", "users", name, "auth_driver"), user.auth_driver)
            for name, user in cloud.users.items()
        ),
    ]


def _loaded_auth_drivers(site: Site) -> list[str]:
    """Return oned's built-in authentication drivers, and those that AUTH_MAD loads."""
    cloud = site.opennebula
    auth_mad = cloud.settings.get("AUTH_MAD")
    authn = str(auth_mad.get("AUTHN", "")) if isinstance(auth_mad, dict) else ""
    loaded = list(map(str.strip, authn.split(","))) if authn else list(cloud.line.auth_mads)
    return ["core", "public", *loaded]


def check_auth_drivers(report: Report) -> None:
    """Note authentication drivers that oned lacks: it accepts the name, but refuses logins."""
    loaded_drivers = _loaded_auth_drivers(report.site)
    for path, driver in _auth_driver_settings(report.site):
        # check_server_accounts and the rules for ``identity`` cover the server and b2ct drivers.
        if not isinstance(driver, str) or driver.startswith(("server", "b2ct_")):
            continue
        if driver not in loaded_drivers and (driver, path[-1]) != ("default", "DEFAULT_AUTH"):
            hint = did_you_mean(
                driver, [name for name in loaded_drivers if not name.startswith("server")]
            )
            if re.search("oidc|openid|oauth|iam|token", driver, re.IGNORECASE):
                hint = "OpenID Connect is not supported, see docs/reference/limitations.md"
            report.note(
                path,
                f"AUTH_MAD of OpenNebula {report.site.opennebula.version} has no driver {driver!r},"
                " so nobody can log in with it",
                f"{hint} (a driver of your own belongs in opennebula.settings.AUTH_MAD.AUTHN)",
                depends_on=[_SETTINGS_PATH, ("opennebula", "version")],
            )


def check_saml(report: Report) -> None:
    """Refuse the unsafe SAML driver (src/authm_mad/remotes/saml/authenticate, 7.4.0)."""
    for path, driver in _auth_driver_settings(report.site):
        if driver == "saml":
            report.risk(
                Risk.SAML_LOGIN,
                path,
                "OpenNebula's SAML driver looks unsafe: it does not check that an assertion"
                " belongs to the user who logs in",
                "use identity.ldap or identity.x509; see docs/reference/limitations.md",
            )


def check_directory_server(report: Report) -> None:
    """Note directory drivers, such as ldap, for which b2ct configures no server."""
    driver_settings = _auth_driver_settings(report.site)
    for driver in DIRECTORY_DRIVERS:
        if driver == "ldap" and report.site.identity and report.site.identity.ldap:
            continue
        if path := next(
            (path for path, configured in driver_settings if configured == driver), None
        ):
            report.note(
                path,
                f"b2ct configures no server for {driver}, so these users cannot log in yet",
                f"enter yours in /etc/one/auth/{driver}_auth.conf on each control node"
                + (", or in identity.ldap" if driver == "ldap" else ""),
                depends_on=[("identity",)],
            )


def check_idle_control_nodes(report: Report) -> None:
    """Note the control nodes on which OpenNebula never starts by itself."""
    site = report.site
    control_nodes = site.with_role(Role.CONTROL)
    ha_pair = front_end_pair(site)
    frontends = [node.name for node in ha_pair.nodes] if ha_pair else control_nodes[:1]
    if idle_nodes := [name for name in control_nodes if name not in frontends]:
        report.note(
            ("nodes", idle_nodes[0], "roles"),
            f"OpenNebula runs on {' or '.join(frontends)} only: on {short_list(idle_nodes)}"
            " it is installed but stopped, and does not take over",
            "an HA pair has two nodes, and b2ct does not set up OpenNebula's Raft"
            if ha_pair
            else "for a failover of two control nodes, see docs/core/set-up-high-availability.md",
            depends_on=[("ha",), ("nodes",), ("networks",)],
        )


def check_console_passwords(report: Report) -> None:
    """Refuse a template that switches off the password which its console gets by default."""
    for path, attributes in _template_attributes(report.site):
        for graphics_path, vector in _vectors(path, attributes, "GRAPHICS"):
            if not (vector.get("PASSWD") or _is_yes(vector.get("RANDOM_PASSWD", True))):
                report.problem(
                    graphics_path,
                    "the console would have no password, so the hypervisor would lock it",
                    "remove RANDOM_PASSWD; the web interface enters the password itself",
                )


def check_console_listen(report: Report) -> None:
    """Note consoles that listen on IPv4 only, if some hypervisors have only IPv6."""
    site = report.site
    links = {name: site.resolved[name].service_link for name in site.with_role(Role.HYPERVISOR)}
    ipv6_only_hosts = [name for name, link in links.items() if link and link.ip_versions == {6}]
    if not ipv6_only_hosts:
        return
    for path, attributes in _template_attributes(site):
        for graphics_path, vector in _vectors(path, attributes, "GRAPHICS"):
            if vector.get("LISTEN") == "0.0.0.0":  # noqa: S104 - it only reads
                report.note(
                    graphics_path,
                    f"the console listens on IPv4 only, which {short_list(ipv6_only_hosts)}"
                    " cannot be reached with",
                    'write LISTEN: "::"',
                )


def check_onegate_reachable(report: Report) -> None:
    """Note guests that have a OneGate token, but no gateway to the service network.

    OneGate is at the front-end's address on the service network, unless the site has its own names
    or ONEGATE_ENDPOINT.
    """
    site = report.site
    if site.opennebula.names or "ONEGATE_ENDPOINT" in site.opennebula.settings:
        return
    unrouted_networks = {
        name
        for name, network in site.networks.items()
        if name not in site.service_networks and not network.has_gateway
    }
    for path, attributes in _template_attributes(site):
        nic_networks = sorted(
            {str(vector.get("NETWORK")) for _, vector in _vectors(path, attributes, "NIC")}
        )
        for context_path, vector in _vectors(path, attributes, "CONTEXT"):
            if (
                _is_yes(vector.get("TOKEN"))
                and nic_networks
                and unrouted_networks.issuperset(nic_networks)
            ):
                report.note(
                    context_path,
                    f"guests on {short_list(nic_networks)} have no gateway, so they cannot reach"
                    " OneGate on the service network",
                    "add a gateway, or set opennebula.settings.ONEGATE_ENDPOINT to https:// and"
                    " the front-end's address on their network",
                    depends_on=[("networks",), _SETTINGS_PATH],
                )


def _template_attributes(site: Site) -> Iterator[tuple[YamlPath, Mapping[str, Any]]]:
    """Yield the path and the attributes of each VM template and worker group in site.yml."""
    for name, template in site.opennebula.templates.items():
        yield ("opennebula", "templates", name, "attributes"), template.attributes
    for name, workers in site.workers.items():
        yield ("workers", name, "attributes"), workers.attributes


def _vectors(
    path: YamlPath, attributes: Mapping[str, Any], name: str
) -> Iterator[tuple[YamlPath, dict[str, Any]]]:
    """Yield (path, vector) for each vector attribute called ``name``, such as each NIC.

    OpenNebula ignores the case of names, so this does too, and yields the keys in upper case.
    """
    for key in attributes:
        if key.upper() != name:
            continue
        for vector_path, vector in each_value((*path, key), attributes[key]):
            if isinstance(vector, dict):
                yield (
                    vector_path,
                    {vector_key.upper(): value for vector_key, value in vector.items()},
                )


def _is_yes(value: object) -> bool:
    return value is True or str(value).upper() == "YES"
