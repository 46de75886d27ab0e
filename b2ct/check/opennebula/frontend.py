"""Rules about OpenNebula's front-end: its settings, and whether its clients can use it."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator, Mapping
from importlib import resources
from typing import Any, Final
from urllib.parse import urlsplit

from b2ct.check.report import Report, short_list
from b2ct.derived.pair import front_end_pair, front_url
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import OWN_SETTINGS, Role, Site
from b2ct.model.opennebula.cloud import DIRECTORY_DRIVERS, OWN_USERS
from b2ct.model.opennebula.lines import LINES, is_newer_than_table, line_of
from b2ct.model.ports import CONSOLE_PORTS, HTTPS_PORT, ONEGATE_PORT
from b2ct.text.suggest import did_you_mean

_SETTINGS: Final = ("opennebula", "settings")
_PAGE: Final = "docs/reference/opennebula.md"
#: What the role sets in the VM_MAD of hosts with the drivers dummy.
_DUMMY_KEYS: Final = {"SUNSTONE_NAME": "Testing", "EXECUTABLE": "one_vmm_dummy", "TYPE": "xml"}
_LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")
#: Where guests find the proxy of ``:tproxy:`` in the vendor's OpenNebulaNetwork.conf.
_TRANSPARENT_PROXY: Final = "169.254.16.9"
_REMOTE_SCRIPTS: Final = "/var/tmp/one"  # noqa: S108 - upstream's default


@functools.cache
def attributes() -> dict[str, tuple[str, tuple[str, ...]]]:
    """Return the kind and the release lines of each attribute that oned reads."""
    text = resources.files("b2ct.check").joinpath("data", "oned.txt").read_text("utf-8")
    rows = (line.split() for line in text.splitlines() if not line.startswith("#"))
    return {name: (kind, tuple(lines or LINES)) for name, kind, *lines in rows}


def settings(report: Report) -> None:
    """Each setting can be written to oned.conf, stays there, and has an effect."""
    version = report.site.opennebula.version
    read = {n: kind for n, (kind, lines) in attributes().items() if line_of(version).name in lines}
    for name, value in report.site.opennebula.settings.items():
        path = (*_SETTINGS, name)
        if name in OWN_SETTINGS:
            report.problem(
                path, f"b2ct itself sets {name}", f"remove it; see {_PAGE} for what decides it"
            )
            continue
        if name not in read and not is_newer_than_table(version):
            report.note(
                path,
                f"oned {version} does not read {name}",
                did_you_mean(name, read) or "remove it: settings are for oned.conf only",
                depends_on=[("opennebula", "version")],
            )
        if isinstance(value, tuple) and read.get(name) not in ("named", "list"):
            report.problem(path, "occurs only once in oned.conf", "write it without the list")
            continue
        names = set()
        for where, one in _each(path, value):
            _texts(report, where, one)
            if _has_form(report, where, name, read.get(name), one):
                _effect(report, where, name, one)
            if isinstance(one, dict) and "NAME" in one:
                if str(one["NAME"]) in names:
                    report.problem(where, f"{one['NAME']} is named twice", "join the two")
                names.add(str(one["NAME"]))


def _each(path: YamlPath, value: object) -> Iterator[tuple[YamlPath, Any]]:
    """Iterate over one value or those of a list, with their paths."""
    if isinstance(value, tuple | list):
        yield from (((*path, position), one) for position, one in enumerate(value))
    else:
        yield path, value


def _texts(report: Report, path: YamlPath, value: object) -> None:
    text_by_key = value if isinstance(value, dict) else {"": value}
    for key, text in text_by_key.items():
        where = (*path, key) if key else path
        if re.search(r"\{\{.*\}\}", str(text)):
            report.note(
                where,
                "is written to oned.conf with its braces: settings take no variables",
                "write the value itself, or edit oned.conf on the control nodes for a secret",
            )
        if isinstance(text, str) and text.endswith("\\"):
            report.problem(
                where,
                "ends in a backslash, which oned.conf does not support",
                "leave the backslash out",
            )


def _has_form(report: Report, path: YamlPath, name: str, kind: str | None, value: object) -> bool:
    """Report a value that has another form than the attribute; return whether it fits."""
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


def _effect(report: Report, path: YamlPath, name: str, value: Any) -> None:  # noqa: ANN401 - YAML
    """Report a setting that b2ct overwrites, or that the rest of its setup does not follow."""
    first, last = map(int, CONSOLE_PORTS.split("-"))
    hosts = report.site.opennebula.hosts.values()
    if name == "VM_MAD" and value["NAME"] == "dummy" and any(h.drivers == "dummy" for h in hosts):
        overwritten_keys = [
            key for key, enforced in _DUMMY_KEYS.items() if value.get(key, enforced) != enforced
        ]
        for key in overwritten_keys:
            report.note((*path, key), "b2ct overwrites it for the hosts of dummy", "remove it")
    elif name == "IM_MAD" and value.get("NAME", "monitord") != "monitord":
        report.note(path, "oned uses only the one named monitord", "edit /etc/one/monitord.conf")
    elif name == "AUTH_MAD":
        kept = {"server_b2ct", *report.site.opennebula.server_accounts.values()}
        for driver in map(str.strip, str(value.get("AUTHN", "")).split(",")):
            if driver.startswith("server") and driver not in kept:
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
        needing = "OpenNebula's VM backups, the image cache and the quarantine"
        report.note(path, f"{needing} work only with {_REMOTE_SCRIPTS}", "remove it")
    elif name == "ONE_KEY":
        report.note(
            path,
            "replaces /var/lib/one/.one/one_key; with another key, stored secrets are unreadable",
            "keep the key only in that file",
        )
    elif name == "VNC_PORTS":
        start = str(value.get("START", first))
        if not (start.isdecimal() and first <= int(start) <= last):
            report.note(
                (*path, "START"),
                f"the hypervisors' firewall opens only the ports {CONSOLE_PORTS} for consoles",
                "remove it, or open the others with base_firewall_extra_rules",
            )


def servers(report: Report) -> None:
    """An account can act for others only if the site says so, and knows what that costs."""
    cloud = report.site.opennebula
    path = ("opennebula", "server_accounts")
    for name, user in cloud.users.items():
        driver = user.auth_driver
        where = ("opennebula", "users", name, "auth_driver")
        if name == "serveradmin" and "auth_driver" in user.model_fields_set:
            report.note(where, "has no effect: serveradmin has the guard's driver", "remove it")
        elif driver.startswith("server") and cloud.server_accounts.get(name) != driver:
            own = name in OWN_USERS
            report.note(
                where,
                f"oned does not accept the driver {driver} for {name}",
                "remove it" if own else "name the account in opennebula.server_accounts",
                depends_on=[path],
            )
    for name in cloud.server_accounts.keys() & set(OWN_USERS):
        report.problem((*path, name), "is one of OpenNebula's own accounts", "remove it")
    led = [group_name for group_name, group in cloud.groups.items() if group.admins]
    if cloud.server_accounts and led:
        report.note(
            path,
            f"lets the administrators of the group {led[0]} act as oneadmin",
            "remove it, or the groups' admins; see docs/reference/api-filter.md, Token checks",
            depends_on=[("opennebula", "groups")],
        )


def gate(report: Report) -> None:
    """An endpoint of OneGate that the admin has chosen leads to nginx."""
    site = report.site
    endpoint = site.opennebula.settings.get("ONEGATE_ENDPOINT")
    if endpoint is None or isinstance(endpoint, dict | tuple) or not site.with_role(Role.CONTROL):
        return
    path = (*_SETTINGS, "ONEGATE_ENDPOINT")
    hint = f"remove it to use {front_url(site)}, or write another address of nginx in this form"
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
    elif url.hostname in _own_hosts(site) and not is_nginx_url:
        report.note(path, f"nothing serves OneGate at {endpoint}: it is behind nginx", hint)
    elif port == ONEGATE_PORT:
        message = f"b2ct opens port {ONEGATE_PORT} to no other host: OneGate is behind nginx"
        report.note(path, message, hint)


def _own_hosts(site: Site) -> set[str]:
    """Return the names and addresses that lead to a control node."""
    nodes = [node for node in site.resolved.values() if Role.CONTROL in node.roles]
    found = front_end_pair(site)
    return {
        *site.opennebula.names,
        *(name for node in nodes for name in (node.name, node.fqdn)),
        *(address for node in nodes for link in node.links for address in link.fixed),
        *([str(found.address.ip)] if found else []),
    }


def _chosen_drivers(site: Site) -> list[tuple[YamlPath, object]]:
    """Return each place that can name an authentication driver, with its value."""
    cloud = site.opennebula
    return [
        ((*_SETTINGS, "DEFAULT_AUTH"), cloud.settings.get("DEFAULT_AUTH")),
        *(
            (("opennebula", "users", name, "auth_driver"), user.auth_driver)
            for name, user in cloud.users.items()
        ),
    ]


def _login_drivers(site: Site) -> list[str]:
    """Return the drivers that oned has by itself, and those of AUTH_MAD."""
    cloud = site.opennebula
    manager = cloud.settings.get("AUTH_MAD")
    named = str(manager.get("AUTHN", "")) if isinstance(manager, dict) else ""
    loaded = list(map(str.strip, named.split(","))) if named else list(cloud.line.auth_mads)
    return ["core", "public", *loaded]


def login_drivers(report: Report) -> None:
    """oned loads the driver of each user: it stores any name, and then refuses the login."""
    known = _login_drivers(report.site)
    for path, driver in _chosen_drivers(report.site):
        # The rule servers and the section identity judge b2ct's own.
        if not isinstance(driver, str) or driver.startswith(("server", "b2ct_")):
            continue
        if driver not in known and (driver, path[-1]) != ("default", "DEFAULT_AUTH"):
            hint = did_you_mean(driver, [one for one in known if not one.startswith("server")])
            if re.search("oidc|openid|oauth|iam|token", driver, re.IGNORECASE):
                hint = "OpenID Connect is not supported, see docs/reference/limitations.md"
            report.note(
                path,
                f"AUTH_MAD of OpenNebula {report.site.opennebula.version} has no driver {driver!r},"
                " so nobody can log in with it",
                f"{hint} (a driver of your own belongs in opennebula.settings.AUTH_MAD.AUTHN)",
                depends_on=[_SETTINGS, ("opennebula", "version")],
            )


def saml(report: Report) -> None:
    """OpenNebula's SAML driver is unsafe (src/authm_mad/remotes/saml/authenticate, 7.4.0)."""
    for path, driver in _chosen_drivers(report.site):
        if driver == "saml":
            report.note(
                path,
                "OpenNebula's SAML driver looks unsafe: it does not check that an assertion"
                " belongs to the user who logs in",
                "use identity.ldap or identity.x509; see docs/reference/limitations.md",
            )


def logins(report: Report) -> None:
    """Users of a directory need a server."""
    chosen = _chosen_drivers(report.site)
    for driver in DIRECTORY_DRIVERS:
        if driver == "ldap" and report.site.identity and report.site.identity.ldap:
            continue
        if path := next((path for path, one in chosen if one == driver), None):
            report.note(
                path,
                f"b2ct configures no server for {driver}, so these users cannot log in yet",
                f"enter yours in /etc/one/auth/{driver}_auth.conf on each control node"
                + (", or in identity.ldap" if driver == "ldap" else ""),
                depends_on=[("identity",)],
            )


def standby(report: Report) -> None:
    """Note the control nodes on which OpenNebula never starts by itself."""
    site = report.site
    control = site.with_role(Role.CONTROL)
    found = front_end_pair(site)
    serving = [node.name for node in found.nodes] if found else control[:1]
    if idle := [name for name in control if name not in serving]:
        report.note(
            ("nodes", idle[0], "roles"),
            f"OpenNebula runs on {' or '.join(serving)} only: on {short_list(idle)}"
            " it is installed but stopped, and does not take over",
            "an HA pair has two nodes, and b2ct does not set up OpenNebula's Raft"
            if found
            else "for a failover of two control nodes, see docs/core/set-up-high-availability.md",
            depends_on=[("ha",), ("nodes",), ("networks",)],
        )


def consoles(report: Report) -> None:
    """Consoles have a password: the firewall admits everyone with a shell on a control node."""
    for path, given in _templates(report.site):
        for where, keys in _vectors(path, given, "GRAPHICS"):
            protected = keys.get("PASSWD") or _is_yes(keys.get("RANDOM_PASSWD"))
            if str(keys.get("TYPE")).lower() in ("vnc", "spice") and not protected:
                report.note(
                    where,
                    "the console has no password, so every user of a control node or hypervisor"
                    " can open it",
                    "add RANDOM_PASSWD: true; the web interface enters the password itself",
                )


def console_addresses(report: Report) -> None:
    """Consoles listen on an IP version that the hypervisors have."""
    site = report.site
    links = {name: site.resolved[name].service_link for name in site.with_role(Role.HYPERVISOR)}
    names = [name for name, link in links.items() if link and link.ip_versions == {6}]
    if not names:
        return
    for path, given in _templates(site):
        for where, keys in _vectors(path, given, "GRAPHICS"):
            if keys.get("LISTEN") == "0.0.0.0":  # noqa: S104 - it only reads
                report.note(
                    where,
                    f"the console listens on IPv4 only, which {short_list(names)}"
                    " cannot be reached with",
                    'write LISTEN: "::"',
                )


def tokens(report: Report) -> None:
    """Guests with a token for OneGate have a way to the front-end's service address."""
    site = report.site
    if site.opennebula.names or "ONEGATE_ENDPOINT" in site.opennebula.settings:
        return
    closed = {
        name
        for name, network in site.networks.items()
        if name not in site.service_networks
        and not any(side and side.gateway for side in (network.ipv4, network.ipv6))
    }
    for path, given in _templates(site):
        used = sorted({str(keys.get("NETWORK")) for _, keys in _vectors(path, given, "NIC")})
        for where, keys in _vectors(path, given, "CONTEXT"):
            if _is_yes(keys.get("TOKEN")) and used and closed.issuperset(used):
                report.note(
                    where,
                    f"guests on {short_list(used)} have no gateway, so they cannot reach"
                    " OneGate on the service network",
                    "add a gateway, or set opennebula.settings.ONEGATE_ENDPOINT to https:// and"
                    " the front-end's address on their network",
                    depends_on=[("networks",), _SETTINGS],
                )


def _templates(site: Site) -> Iterator[tuple[YamlPath, Mapping[str, Any]]]:
    """Iterate over the attributes of templates that site.yml has, with their paths."""
    for name, template in site.opennebula.templates.items():
        yield ("opennebula", "templates", name, "attributes"), template.attributes
    for name, workers in site.workers.items():
        yield ("workers", name, "attributes"), workers.attributes


def _vectors(
    path: YamlPath, given: Mapping[str, Any], name: str
) -> Iterator[tuple[YamlPath, dict[str, Any]]]:
    """Iterate over a template's vectors of one name; OpenNebula takes any case of letters."""
    for key in given:
        if key.upper() != name:
            continue
        for where, one in _each((*path, key), given[key]):
            if isinstance(one, dict):
                yield where, {vector_key.upper(): value for vector_key, value in one.items()}


def _is_yes(value: object) -> bool:
    return value is True or str(value).upper() == "YES"
