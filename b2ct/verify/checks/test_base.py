"""Checks of the role ``base``: host names, time, key-only ssh, firewall and updates."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.data import role_program
from b2ct.declarations.roles import role_variables
from b2ct.inventory.roles.base import UPDATE_WINDOWS
from b2ct.render.package_access import library
from b2ct.shared.node.causes import Cause
from b2ct.shared.node.packing import script
from b2ct.verify.denials import DENIALS_COMMAND, read_denials
from b2ct.verify.failure import CheckError
from b2ct.verify.openings import Rule, uncovered_rules

GROUPS = ("all",)
UNITS = ("chronyd", "chrony", "sshd", "ssh", "firewalld", "nftables")
#: chrony needs several replies from a time server first.
LATER = ("test_clock_is_synchronised",)
#: A failure of this check must not block its own remedy, `b2ct update`.
NOT_NEEDED = ("test_next_kernel",)
#: For this long after a boot, maintenance waits for a time server, as chrony may step the clock.
TIME_SYNC_GRACE_S = 300
ZONE_FILE = "/etc/firewalld/zones/b2ct.xml"

Variables = Mapping[str, Any]


def _is_el(host: Host) -> bool:
    return bool(host.file("/etc/redhat-release").exists)


def _required_rules(variables: Variables) -> set[Rule]:
    """Return the (protocol, port, source) rules that must be open, except those for ssh.

    An empty port stands for a protocol without ports, and an empty source for any address.
    """
    rules = [
        *variables.get("base_firewall_rules", ()),
        *variables.get("base_firewall_extra_rules", ()),
    ]
    required: set[Rule] = set()
    for rule in rules:
        protocol = rule.get("protocol", "tcp")
        for port in rule["ports"] or ("",):
            required |= {(protocol, str(port), source) for source in rule.get("sources") or ("",)}
    return required


def _ssh_rules(variables: Variables) -> set[Rule]:
    """Return the firewall rules that open the ssh ports to every source."""
    ports = {*variables.get("base_ssh_ports", (22,)), int(variables.get("ansible_port") or 22)}
    return {("tcp", str(port), "") for port in ports}


def test_host_name(host: Host, variables: Variables) -> None:
    """The host name is set"""
    expected = variables.get("base_hostname") or ""
    if not expected:
        pytest.skip("the site gives it no name")
    actual = host.run("hostname").stdout.strip()
    assert actual == expected, f"the host name is {actual}, not {expected}"


#: One script resolves all names in one call, because a large site has a thousand.
RESOLVE_SCRIPT = script("probe_names")


def test_names_of_the_site(host: Host, variables: Variables) -> None:
    """Every node's name resolves to its address"""
    entries = [*variables.get("base_hosts", ()), *variables.get("base_hosts_extra", ())]
    pairs = [f"{name}={entry['address']}" for entry in entries for name in entry["names"]]
    mismatches = host.check_output("python3 -ISc %s" + " %s" * len(pairs), RESOLVE_SCRIPT, *pairs)
    assert not mismatches, "; ".join(mismatches.splitlines())


def test_own_name(host: Host, variables: Variables) -> None:
    """The fully qualified host name is set"""
    expected = variables.get("base_fqdn") or ""
    if not expected:
        pytest.skip("the site gives it no name")
    actual = host.run("hostname --fqdn").stdout.strip()
    assert actual == expected, f"hostname --fqdn says {actual or 'nothing'}, not {expected}"


def test_package_access(host: Host, variables: Variables) -> None:
    """The proxy, the certificate authorities and the mirror are those of the site"""
    settings = {name: variables.get(f"base_{name}") or "" for name in ("proxy", "trust", "mirror")}
    settings |= {"direct": list(variables.get("base_proxy_direct", ())), "ask_mirror": True}
    program = f"{library()}\nimport sys\nprint(*apply(json.loads(sys.argv[1]), check=True))"
    # The system's own Python is too old on EL 8.
    python = "$(ls /usr/bin/python3.12 2>/dev/null || echo python3)"
    result = host.run(f"{python} -c %s %s", program, json.dumps(settings))
    assert result.rc == 0, f"the settings cannot be read: {result.stderr.strip()[-200:]}"
    differing_files = ", ".join(result.stdout.split())
    assert not differing_files, f"not as site.yml says: {differing_files}; run the stage base again"


def test_further_packages(host: Host, variables: Variables) -> None:
    """The site's extra packages are installed"""
    names = variables.get("base_packages") or ()
    if not names:
        pytest.skip("the site names no further packages")
    if _is_el(host):
        installed = {
            name
            for name in names
            if host.run("rpm -q %s || rpm -q --whatprovides %s", name, name).rc == 0
        }
        if any(name.startswith("@") for name in names):
            group_list = host.run("dnf -q group list --installed --hidden --ids").stdout
            installed |= {
                f"@{group}" for group in re.findall(r"\((\S+)\)$", group_list, re.MULTILINE)
            }
    else:
        rows = host.run("dpkg-query -Wf %s", "${Status} ${Package} ${Provides}\n").stdout
        packages_and_provides = " ".join(re.findall(r" ok installed (.*)", rows))
        installed = set(re.findall(r"[^\s,]+", packages_and_provides))
    missing = ", ".join(name for name in names if name not in installed)
    assert not missing, f"not installed: {missing}; run the stage base again"


def test_clock_service(host: Host) -> None:
    """chrony runs, and starts at boot"""
    unit = "chronyd" if _is_el(host) else "chrony"
    assert host.service(unit).is_enabled, f"{unit} does not start at boot"
    assert host.service(unit).is_running, f"{unit} does not run"


def test_time_servers(host: Host, variables: Variables) -> None:
    """chrony uses the site's time servers, and no others"""
    servers = variables.get("base_time_servers") or ()
    if not servers:
        pytest.skip("the site names no time servers")
    # In chronyc's CSV output, the third column is the source's name.
    source_lines = host.run("chronyc -N -c sources").stdout.splitlines()
    used_servers = {line.split(",")[2] for line in source_lines if line.count(",") > 2}
    assert used_servers == set(servers), f"it uses {', '.join(sorted(used_servers)) or 'none'}"


def test_clock_is_synchronised(host: Host, variables: Variables) -> None:
    """The clock is synchronised with a time server"""
    if variables.get("b2ct_lab"):
        pytest.skip("a virtual server of b2ct lab takes the time from its host")
    fields = host.run("chronyc -c tracking").stdout.strip().split(",")
    assert len(fields) > 5, "chronyc does not answer"
    reference_id, system_offset = fields[0], fields[4]
    # These reference IDs stand for no source, and for chrony's local clock.
    if reference_id in {"00000000", "7F7F0101"}:
        uptime_s = float(host.check_output("cat /proc/uptime").split()[0])
        cause = Cause.SITE if uptime_s < TIME_SYNC_GRACE_S else Cause.OUTSIDE
        raise CheckError("no time server has answered yet", cause)
    offset_s = float(system_offset)
    assert abs(offset_s) < 1, f"the clock is off by {offset_s:.1f} s"


def test_admins(host: Host, variables: Variables) -> None:
    """Each admin has an account, keys and sudo"""
    for admin in variables.get("base_admins", ()):
        name = admin["name"]
        assert host.user(name).exists, f"{name} has no account"
        home = host.user(name).home
        keys_file = host.file(f"{home}/.ssh/authorized_keys")
        assert keys_file.exists, f"{keys_file.path} is missing"
        assert (keys_file.user, keys_file.mode & 0o022) == (name, 0), (
            f"{keys_file.path} is writable for others"
        )
        authorized_keys = keys_file.content_string
        # Compare options, type and key only; the comment may differ.
        bare_keys = [re.sub(r"(\sAAAA\S+).*", r"\1", key) for key in admin["ssh_keys"]]
        missing = [key for key in bare_keys if key not in authorized_keys]
        assert not missing, f"{name}: {len(missing)} of the site's keys are missing"
        sudo_rights = host.run("sudo -n -l -U %s", name)
        assert re.search(r"\(ALL(?: : ALL)?\) (?:NOPASSWD: )?ALL", sudo_rights.stdout), (
            f"{name} has no sudo"
        )


def test_former_admins(host: Host, variables: Variables) -> None:
    """Former admins cannot log in"""
    for name in variables.get("base_former_admins", ()):
        sudoers = host.file("/etc/sudoers.d/b2ct-" + name.replace(".", "+"))
        assert not sudoers.exists, f"{name} still has sudo"
        if host.user(name).exists:
            keys_file = host.file(f"{host.user(name).home}/.ssh/authorized_keys")
            assert not keys_file.exists, f"{name} still has keys"


def test_ssh_takes_keys_only(host: Host, variables: Variables) -> None:
    """ssh accepts only keys, and root can log in only as configured"""
    if not variables.get("base_ssh_harden", True):
        pytest.skip("b2ct does not configure ssh here")
    result = host.run("sshd -T")
    assert result.rc == 0, f"sshd rejects its configuration: {result.stderr.strip()}"
    settings = {}
    for line in result.stdout.splitlines():
        option, _, value = line.partition(" ")
        settings[option] = value
    assert settings["passwordauthentication"] == "no", "ssh accepts passwords"
    interactive = settings.get("kbdinteractiveauthentication") or settings.get(
        "challengeresponseauthentication"
    )
    assert interactive == "no", "ssh accepts passwords by keyboard-interactive"
    assert settings["permitemptypasswords"] == "no"
    root_login = settings["permitrootlogin"]
    if root_login == "without-password":  # sshd's old name for the same setting
        root_login = "prohibit-password"
    assert root_login == variables.get("base_ssh_root_login", "no"), (
        f"PermitRootLogin is {root_login}"
    )


def test_firewall_runs(host: Host, variables: Variables) -> None:
    """The firewall runs, and starts at boot"""
    if not variables.get("base_firewall", True):
        pytest.skip("the site runs no firewall here")
    unit = "firewalld" if _is_el(host) else "nftables"
    assert host.service(unit).is_enabled, f"{unit} does not start at boot"
    assert host.service(unit).is_running, f"{unit} does not run"


def test_firewall_is_closed(host: Host, variables: Variables) -> None:
    """The firewall opens the ports that the site needs, and no others"""
    if not variables.get("base_firewall", True):
        pytest.skip("the site runs no firewall here")
    open_rules = _firewalld_rules(host) if _is_el(host) else _nftables_rules(host)
    needed = _required_rules(variables) | _ssh_rules(variables)
    missing_rules = uncovered_rules(needed, open_rules)
    extra_rules = uncovered_rules(open_rules, needed)
    assert not missing_rules, f"not open: {_format_rules(missing_rules)}; run the stage base again"
    assert not extra_rules, f"open, but not needed by the site: {_format_rules(extra_rules)}"
    guest_interfaces = [*variables.get("base_firewall_guest_bridges", ())]
    guest_interfaces += variables.get("base_firewall_guest_links", ())
    table = host.run("nft list table inet b2ct_guests").stdout if guest_interfaces else ""
    unguarded = ", ".join(name for name in guest_interfaces if f'"{name}"' not in table)
    assert not unguarded, f"open to the virtual machines on {unguarded}: run the stage base again"
    for port in variables.get("base_firewall_guest_ports", ()):
        assert f'"{port}"' in host.run("nft list table bridge b2ct_guests").stdout, (
            "VMs can bypass security groups with VLAN tags: run the stage base again"
        )


def _format_rules(rules: list[Rule]) -> str:
    """Format firewall rules for a message, as in ``22/tcp from 10.0.0.0/8``."""
    descriptions = []
    for protocol, port, source in rules:
        service = f"{port}/{protocol}" if port else protocol
        descriptions.append(f"{service} from {source}" if source else service)
    return ", ".join(descriptions)


def _firewalld_rules(host: Host) -> set[Rule]:
    """Return the (protocol, port, source) rules that are open in firewalld's default zone.

    The check fails unless that zone is ``b2ct``, drops everything else, and has no unexpected
    service or rich rule.
    """
    # Read everything in one call, because each firewall-cmd takes half a second.
    zone_listing, _, rich_rules = host.run("firewall-cmd --list-all").stdout.partition(
        "rich rules:"
    )
    settings = {}
    for setting_line in zone_listing.splitlines():
        option, _, value = setting_line.strip().partition(":")
        settings[option] = value
    zone = next(iter(zone_listing.split()), "")
    assert zone == "b2ct", f"the default zone is {zone or 'unknown'}, not b2ct"
    stored_target = re.search(r'<zone[^>]* target="(.*?)"', host.run("cat %s", ZONE_FILE).stdout)
    for target in (settings["target"].strip(), stored_target[1] if stored_target else "default"):
        assert target == "DROP", f"the target of the zone b2ct is {target}, not DROP"
    services = set(settings["services"].split())
    assert services <= {"dhcpv6-client"}, f"open services: {', '.join(sorted(services))}"
    rules: set[Rule] = set()
    for entry in settings["ports"].split():
        port, _, protocol = entry.partition("/")
        rules.add((protocol, port, ""))
    portless_protocols = set(settings.get("protocols", "").split()) - {"icmp", "ipv6-icmp"}
    rules |= {(protocol, "", "") for protocol in portless_protocols}
    for line in map(str.strip, rich_rules.strip().splitlines()):
        port_match = re.search(
            r'source address="([^"]+)".*port port="([^"]+)" protocol="(\w+)" accept', line
        )
        vrrp_match = re.search(r'source address="([^"]+)".*protocol value="vrrp" accept', line)
        assert port_match or vrrp_match, f"unknown rule: {line}"
        if port_match:
            rule_source, rule_port, rule_protocol = port_match.groups()
            rules.add((rule_protocol, rule_port, rule_source))
        elif vrrp_match:
            rules.add(("vrrp", "", vrrp_match[1]))
    return rules


def _nftables_rules(host: Host) -> set[Rule]:
    """Return the open rules of the nftables input chain; assert that it drops the rest."""
    result = host.run("nft --json list chain inet b2ct input")
    assert result.rc == 0, "the kernel has no table inet b2ct: the firewall is not loaded"
    rules: set[Rule] = set()
    for item in json.loads(result.stdout)["nftables"]:
        if chain := item.get("chain"):
            assert chain.get("policy") == "drop", "the default policy is not drop"
        if rule := item.get("rule"):
            rules |= _parse_nft_rule(rule["expr"])
    _assert_no_other_drop_table(host)
    return rules


def _assert_no_other_drop_table(host: Host) -> None:
    """Assert that no nftables table besides b2ct's drops incoming packets by default.

    Each table filters independently, so such a table would close ports that b2ct's table opens.
    """
    items = json.loads(host.run("nft --json list chains").stdout)["nftables"]
    chains = [item["chain"] for item in items if "chain" in item]
    dropping_tables = [
        f"{chain['family']} {chain['table']}"
        for chain in chains
        if (chain.get("hook"), chain.get("policy")) == ("input", "drop")
    ]
    other_tables = sorted(set(dropping_tables) - {"inet b2ct"})
    assert not other_tables, (
        f"another table of nftables drops connections, too: {other_tables[0]}. If it is not yours,"
        f" remove it: nft delete table {other_tables[0]}"
    )


def _parse_nft_rule(expressions: list[dict[str, Any]]) -> set[Rule]:
    """Return the (protocol, port, source) tuples that an nftables JSON rule accepts.

    An empty port stands for a protocol without ports, and an empty source for any address.
    """
    if not any("accept" in expression for expression in expressions):
        return set()
    ports: list[str] = []
    sources = [""]
    protocol = ""
    for expression in expressions:
        match = expression.get("match")
        if not match:
            continue
        if "meta" in match["left"]:
            # Protocols without ports, which nft gives by number or by name.
            meta_value = _nft_values(match["right"])[0]
            if meta_value in ("112", "vrrp"):
                protocol, ports = "vrrp", [""]
            elif meta_value in ("2", "igmp"):
                protocol, ports = "igmp", [""]
        payload = match["left"].get("payload")
        if not payload:
            continue
        if payload["field"] == "dport":
            protocol = payload["protocol"]
            ports = _nft_values(match["right"])
        elif payload["field"] == "saddr":
            sources = _nft_values(match["right"])
    # Ignore the rule that accepts DHCPv6 replies from link-local addresses.
    if protocol == "udp" and ports == ["546"] and sources == ["fe80::/10"]:
        return set()
    return {(protocol, port, source) for port in ports for source in sources}


def _nft_values(right: object) -> list[str]:
    """Return the right-hand side of an nftables JSON match as a list of strings."""
    if isinstance(right, dict):
        if "set" in right:
            return [value for element in right["set"] for value in _nft_values(element)]
        if "range" in right:
            return ["-".join(str(bound) for bound in right["range"])]
        if "prefix" in right:
            return [f"{right['prefix']['addr']}/{right['prefix']['len']}"]
    return [str(right)]


def test_kernel_parameters(host: Host, variables: Variables) -> None:
    """Kernel parameters have their configured values"""
    mismatches = []
    expected = dict(variables.get("base_sysctl", {}))
    if variables.get("base_sysctl_harden"):
        expected = role_variables("base", "vars/main")["__base_sysctl_hardening"] | expected
    for name, value in expected.items():
        result = host.run("sysctl -n %s", name)
        # net.ipv6.* does not exist where IPv6 is disabled.
        if result.rc == 0 and result.stdout.strip() != str(value):
            mismatches.append(f"{name} is {result.stdout.strip()}, not {value}")
    assert not mismatches, "; ".join(mismatches)


def test_security_updates(host: Host, variables: Variables, warn: Callable[[str], None]) -> None:
    """Security updates are installed automatically, in their time window"""
    if not variables.get("base_updates", True):
        pytest.skip("automatic updates are switched off")
    timer = "dnf-automatic.timer" if _is_el(host) else "apt-daily-upgrade.timer"
    assert host.service(timer).is_enabled, f"{timer} does not start at boot"
    assert host.service(timer).is_running, f"{timer} does not run"
    timer_properties = host.run(
        "systemctl show --property=TimersCalendar --property=RandomizedDelayUSec %s", timer
    )
    hour, minute = map(int, variables.get("base_updates_start", "03:00").split(":"))
    window_minutes = variables.get("base_updates_window_minutes", 60)
    turn = variables.get("base_updates_turn", 0)
    groups = variables.get("base_updates_groups", ())
    name = variables.get("base_hostname", "").partition(".")[0]
    may_keep_turn = any(group.get(name) == turn for group in groups)
    turns = range(UPDATE_WINDOWS) if may_keep_turn else [turn]
    # Each turn starts two window lengths after the one before.
    start_minutes = [hour * 60 + minute + turn * 2 * window_minutes for turn in turns]
    start_pattern = "|".join(
        f" {start // 60 % 24:02}:{start % 60:02}:00" for start in start_minutes
    )
    calendars = re.findall(r"OnCalendar=([^;]*)", timer_properties.stdout)
    assert len(calendars) == 1, f"{timer} starts at {len(calendars)} times"
    assert re.search(start_pattern, calendars[0]), f"{timer} starts at {calendars[0].strip()}"
    if _is_el(host) and "CentOS Stream" in host.file("/etc/redhat-release").content_string:
        warn("CentOS Stream marks no update as one for security: run b2ct update regularly")


def test_next_kernel(host: Host, warn: Callable[[str], None]) -> None:
    """The kernel of the next boot has each module that the node needs"""
    updates_command = shlex.join(["sh", "-c", role_program("base", "updates.sh"), "updates.sh"])
    docs_hint = "see docs/core/operate-the-site.md, A new kernel lacks a module"
    if skipped := host.check_output(f"{updates_command} skipped-kernel"):
        warn(f"an older kernel boots, because {', '.join(skipped.splitlines())}; {docs_hint}")
    missing = host.check_output(f"{updates_command} missing-modules")
    assert not missing, f"{', '.join(missing.splitlines())}: run b2ct update; {docs_hint}"


def test_selinux(host: Host, variables: Variables, warn: Callable[[str], None]) -> None:
    """SELinux enforces its policy, where the system has SELinux"""
    if not host.file("/sys/fs/selinux/enforce").exists:
        if host.file("/etc/selinux/config").exists:
            pytest.fail(
                "SELinux is off on a system that has it: selinux=0 on the kernel command line?"
            )
        pytest.skip("this system has no SELinux")
    is_enforcing = host.file("/sys/fs/selinux/enforce").content_string.strip() == "1"
    if variables.get("base_selinux") == "permissive":
        assert not is_enforcing, "it enforces, but the site asks for permissive; run the stage base"
        warn("SELinux is permissive, as the site asks: it confines neither services nor VMs")
        return
    assert is_enforcing, "SELinux is permissive; set install.selinux to the mode that you want"


def test_selinux_denies_nothing(host: Host, warn: Callable[[str], None]) -> None:
    """The audit log has no SELinux denial for a service of the site"""
    if not host.file("/sys/fs/selinux/enforce").exists:
        pytest.skip("this system has no SELinux")
    # Only warn: a denial stays in the log after its cause is fixed, and a failure would keep `b2ct
    # update` from installing a better policy.
    if host.run("systemctl is-active auditd && command -v ausearch").rc != 0:
        warn("auditd does not run, so denials cannot be read: systemctl start auditd")
        return
    result = host.run_expect([0], DENIALS_COMMAND)
    # The exit code of ausearch is the same for an error and for no match.
    if error := re.search("(?m)^Error .*", result.stderr):
        warn(f"denials cannot be read: {error[0]}")
    denials = read_denials(result.stdout)
    if denied := [str(denial) for denial in denials if denial.concerns_a_service]:
        summary = "; ".join(denied[:5])
        if len(denied) > 5:
            summary += f"; and {len(denied) - 5} more"
        warn(f"denied since the node's start: {summary}; see docs/reference/roles.md, SELinux")
