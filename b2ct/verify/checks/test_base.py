"""Checks of the role ``base``: names, time, keys only, a closed firewall, updates."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.data import role_program
from b2ct.inventory.roles.base import UPDATE_WINDOWS
from b2ct.node.causes import Cause
from b2ct.node.packing import script
from b2ct.render.package_access import library
from b2ct.verify.denials import ASK_DENIALS, read_denials
from b2ct.verify.failure import CheckError
from b2ct.verify.openings import Rule, beyond

GROUPS = ("all",)
UNITS = ("chronyd", "chrony", "sshd", "ssh", "firewalld", "nftables")
#: chrony needs some answers first.
LATER = ("test_clock_is_synchronised",)
#: It must not block its own remedy, `b2ct update`.
NOT_NEEDED = ("test_next_kernel",)
#: For so long after a boot, maintenance waits for a time server: chrony may step the clock then.
FIRST_ANSWER_S = 300
ZONE = "/etc/firewalld/zones/b2ct.xml"

Variables = Mapping[str, Any]


def _is_el(host: Host) -> bool:
    return bool(host.file("/etc/redhat-release").exists)


def _rules(variables: Variables) -> set[Rule]:
    """Return the firewall rules that must exist, except those for ssh."""
    rules = [
        *variables.get("base_firewall_rules", ()),
        *variables.get("base_firewall_extra_rules", ()),
    ]
    return {
        (rule.get("protocol", "tcp"), str(port), source)
        for rule in rules
        for port in rule["ports"] or ("",)
        for source in rule.get("sources") or ("",)
    }


def _ssh(variables: Variables) -> set[Rule]:
    ports = {*variables.get("base_ssh_ports", (22,)), int(variables.get("ansible_port") or 22)}
    return {("tcp", str(port), "") for port in ports}


def test_host_name(host: Host, variables: Variables) -> None:
    """The host name is set"""
    name = variables.get("base_hostname") or ""
    if not name:
        pytest.skip("the site gives it no name")
    present = host.run("hostname").stdout.strip()
    assert present == name, f"the host name is {present}, not {name}"


#: One program for all names: a large site has a thousand.
RESOLVE = script("probe_names")


def test_names_of_the_site(host: Host, variables: Variables) -> None:
    """Every node's name resolves to its address"""
    lines = [*variables.get("base_hosts", ()), *variables.get("base_hosts_extra", ())]
    pairs = [f"{name}={line['address']}" for line in lines for name in line["names"]]
    wrong = host.check_output("python3 -ISc %s" + " %s" * len(pairs), RESOLVE, *pairs)
    assert not wrong, "; ".join(wrong.splitlines())


def test_own_name(host: Host, variables: Variables) -> None:
    """The fully qualified host name is set"""
    name = variables.get("base_fqdn") or ""
    if not name:
        pytest.skip("the site gives it no name")
    present = host.run("hostname --fqdn").stdout.strip()
    assert present == name, f"hostname --fqdn says {present or 'nothing'}, not {name}"


def test_package_access(host: Host, variables: Variables) -> None:
    """The proxy, the certificate authorities and the mirror are those of the site"""
    settings = {name: variables.get(f"base_{name}") or "" for name in ("proxy", "trust", "mirror")}
    settings |= {"direct": list(variables.get("base_proxy_direct", ())), "ask_mirror": True}
    program = f"{library()}\nimport sys\nprint(*apply(json.loads(sys.argv[1]), check=True))"
    # The system's own Python is too old on EL 8.
    python = "$(ls /usr/bin/python3.12 2>/dev/null || echo python3)"
    done = host.run(f"{python} -c %s %s", program, json.dumps(settings))
    assert done.rc == 0, f"the settings cannot be read: {done.stderr.strip()[-200:]}"
    files = ", ".join(done.stdout.split())
    assert not files, f"not as site.yml says: {files}; run the stage base again"


def test_further_packages(host: Host, variables: Variables) -> None:
    """The site's extra packages are installed"""
    names = variables.get("base_packages") or ()
    if not names:
        pytest.skip("the site names no further packages")
    if _is_el(host):
        found = {
            n for n in names if host.run("rpm -q %s || rpm -q --whatprovides %s", n, n).rc == 0
        }
        if any(name.startswith("@") for name in names):
            listed = host.run("dnf -q group list --installed --hidden --ids").stdout
            found |= {f"@{group}" for group in re.findall(r"\((\S+)\)$", listed, re.MULTILINE)}
    else:
        rows = host.run("dpkg-query -Wf %s", "${Status} ${Package} ${Provides}\n").stdout
        packages_and_provides = " ".join(re.findall(r" ok installed (.*)", rows))
        found = set(re.findall(r"[^\s,]+", packages_and_provides))
    missing = ", ".join(name for name in names if name not in found)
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
    listed = host.run("chronyc -N -c sources").stdout.splitlines()
    used = {line.split(",")[2] for line in listed if line.count(",") > 2}
    assert used == set(servers), f"it uses {', '.join(sorted(used)) or 'none'}"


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
        cause = Cause.SITE if uptime_s < FIRST_ANSWER_S else Cause.OUTSIDE
        raise CheckError("no time server has answered yet", cause)
    offset_s = float(system_offset)
    assert abs(offset_s) < 1, f"the clock is off by {offset_s:.1f} s"


def test_admins(host: Host, variables: Variables) -> None:
    """Each admin has an account, keys and sudo"""
    for admin in variables.get("base_admins", ()):
        name = admin["name"]
        assert host.user(name).exists, f"{name} has no account"
        home = host.user(name).home
        keys = host.file(f"{home}/.ssh/authorized_keys")
        assert keys.exists, f"{keys.path} is missing"
        assert (keys.user, keys.mode & 0o022) == (name, 0), f"{keys.path} is writable for others"
        text = keys.content_string
        # Options, type and key; the comment may differ.
        bare = [re.sub(r"(\sAAAA\S+).*", r"\1", key) for key in admin["ssh_keys"]]
        missing = [key for key in bare if key not in text]
        assert not missing, f"{name}: {len(missing)} of the site's keys are missing"
        may = host.run("sudo -n -l -U %s", name)
        assert re.search(r"\(ALL(?: : ALL)?\) (?:NOPASSWD: )?ALL", may.stdout), (
            f"{name} has no sudo"
        )


def test_former_admins(host: Host, variables: Variables) -> None:
    """Former admins cannot log in"""
    for name in variables.get("base_former_admins", ()):
        sudoers = host.file("/etc/sudoers.d/b2ct-" + name.replace(".", "+"))
        assert not sudoers.exists, f"{name} still has sudo"
        if host.user(name).exists:
            keys = host.file(f"{host.user(name).home}/.ssh/authorized_keys")
            assert not keys.exists, f"{name} still has keys"


def test_ssh_takes_keys_only(host: Host, variables: Variables) -> None:
    """ssh accepts only keys, and root can log in only as configured"""
    if not variables.get("base_ssh_harden", True):
        pytest.skip("b2ct does not configure ssh here")
    done = host.run("sshd -T")
    assert done.rc == 0, f"sshd rejects its configuration: {done.stderr.strip()}"
    settings = {}
    for line in done.stdout.splitlines():
        option, _, value = line.partition(" ")
        settings[option] = value
    assert settings["passwordauthentication"] == "no", "ssh accepts passwords"
    interactive = settings.get("kbdinteractiveauthentication") or settings.get(
        "challengeresponseauthentication"
    )
    assert interactive == "no", "ssh accepts passwords by keyboard-interactive"
    assert settings["permitemptypasswords"] == "no"
    root = settings["permitrootlogin"]
    if root == "without-password":  # sshd's old name for the same setting
        root = "prohibit-password"
    assert root == variables.get("base_ssh_root_login", "no"), f"PermitRootLogin is {root}"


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
    rules = _of_firewalld(host) if _is_el(host) else _of_nftables(host)
    needed = _rules(variables) | _ssh(variables)
    closed = beyond(needed, rules)
    open_ = beyond(rules, needed)
    assert not closed, f"not open: {_described(closed)}; run the stage base again"
    assert not open_, f"open, but not needed by the site: {_described(open_)}"
    guests = [*variables.get("base_firewall_guest_bridges", ())]
    guests += variables.get("base_firewall_guest_links", ())
    table = host.run("nft list table inet b2ct_guests").stdout if guests else ""
    unguarded = ", ".join(name for name in guests if f'"{name}"' not in table)
    assert not unguarded, f"open to the virtual machines on {unguarded}: run the stage base again"
    for port in variables.get("base_firewall_guest_ports", ()):
        assert f'"{port}"' in host.run("nft list table bridge b2ct_guests").stdout, (
            "VMs can bypass security groups with VLAN tags: run the stage base again"
        )


def _described(rules: list[Rule]) -> str:
    descriptions = []
    for protocol, port, source in rules:
        service = f"{port}/{protocol}" if port else protocol
        descriptions.append(f"{service} from {source}" if source else service)
    return ", ".join(descriptions)


def _of_firewalld(host: Host) -> set[Rule]:
    """Return the rules that are open in firewalld's default zone."""
    # One call for all of it, because each takes half a second.
    listed, _, rich_rules = host.run("firewall-cmd --list-all").stdout.partition("rich rules:")
    settings = {}
    for setting_line in listed.splitlines():
        option, _, value = setting_line.strip().partition(":")
        settings[option] = value
    zone = next(iter(listed.split()), "")
    assert zone == "b2ct", f"the default zone is {zone or 'unknown'}, not b2ct"
    stored = re.search(r'<zone[^>]* target="(.*?)"', host.run("cat %s", ZONE).stdout)
    for target in (settings["target"].strip(), stored[1] if stored else "default"):
        assert target == "DROP", f"the target of the zone b2ct is {target}, not DROP"
    services = set(settings["services"].split())
    assert services <= {"dhcpv6-client"}, f"open services: {', '.join(sorted(services))}"
    rules: set[Rule] = set()
    for entry in settings["ports"].split():
        port, _, protocol = entry.partition("/")
        rules.add((protocol, port, ""))
    plain = set(settings.get("protocols", "").split()) - {"icmp", "ipv6-icmp"}
    rules |= {(protocol, "", "") for protocol in plain}
    for line in map(str.strip, rich_rules.strip().splitlines()):
        match = re.search(
            r'source address="([^"]+)".*port port="([^"]+)" protocol="(\w+)" accept', line
        )
        vrrp = re.search(r'source address="([^"]+)".*protocol value="vrrp" accept', line)
        assert match or vrrp, f"unknown rule: {line}"
        if match:
            rule_source, rule_port, rule_protocol = match.groups()
            rules.add((rule_protocol, rule_port, rule_source))
        elif vrrp:
            rules.add(("vrrp", "", vrrp[1]))
    return rules


def _of_nftables(host: Host) -> set[Rule]:
    """Return the rules that are open in the kernel's table of nftables."""
    done = host.run("nft --json list chain inet b2ct input")
    assert done.rc == 0, "the kernel has no table inet b2ct: the firewall is not loaded"
    rules: set[Rule] = set()
    for item in json.loads(done.stdout)["nftables"]:
        if chain := item.get("chain"):
            assert chain.get("policy") == "drop", "the default policy is not drop"
        if rule := item.get("rule"):
            rules |= _of_rule(rule["expr"])
    _no_other_table_drops(host)
    return rules


def _no_other_table_drops(host: Host) -> None:
    """Each table decides by itself, so one that drops closes ports which the other has open."""
    items = json.loads(host.run("nft --json list chains").stdout)["nftables"]
    chains = [item["chain"] for item in items if "chain" in item]
    found = [
        f"{chain['family']} {chain['table']}"
        for chain in chains
        if (chain.get("hook"), chain.get("policy")) == ("input", "drop")
    ]
    others = sorted(set(found) - {"inet b2ct"})
    assert not others, (
        f"another table of nftables drops connections, too: {others[0]}. If it is not yours,"
        f" remove it: nft delete table {others[0]}"
    )


def _of_rule(expressions: list[dict[str, Any]]) -> set[Rule]:
    if not any("accept" in part for part in expressions):
        return set()
    ports: list[str] = []
    sources = [""]
    protocol = ""
    for part in expressions:
        match = part.get("match")
        if not match:
            continue
        if "meta" in match["left"]:
            # Protocols without ports, which nft gives by number or by name.
            meta_value = _values(match["right"])[0]
            if meta_value in ("112", "vrrp"):
                protocol, ports = "vrrp", [""]
            elif meta_value in ("2", "igmp"):
                protocol, ports = "igmp", [""]
        payload = match["left"].get("payload")
        if not payload:
            continue
        if payload["field"] == "dport":
            protocol = payload["protocol"]
            ports = _values(match["right"])
        elif payload["field"] == "saddr":
            sources = _values(match["right"])
    # A DHCPv6 server's answer, from the link only.
    if protocol == "udp" and ports == ["546"] and sources == ["fe80::/10"]:
        return set()
    return {(protocol, port, source) for port in ports for source in sources}


def _values(right: object) -> list[str]:
    if isinstance(right, dict):
        if "set" in right:
            return [value for part in right["set"] for value in _values(part)]
        if "range" in right:
            return ["-".join(str(end) for end in right["range"])]
        if "prefix" in right:
            return [f"{right['prefix']['addr']}/{right['prefix']['len']}"]
    return [str(right)]


def test_kernel_parameters(host: Host, variables: Variables) -> None:
    """Kernel parameters have their configured values"""
    wrong = []
    for name, value in variables.get("base_sysctl", {}).items():
        done = host.run("sysctl -n %s", name)
        # net.ipv6.* is not there where IPv6 is off.
        if done.rc == 0 and done.stdout.strip() != str(value):
            wrong.append(f"{name} is {done.stdout.strip()}, not {value}")
    assert not wrong, "; ".join(wrong)


def test_security_updates(host: Host, variables: Variables, warn: Callable[[str], None]) -> None:
    """Security updates are installed automatically, in their time window"""
    if not variables.get("base_updates", True):
        pytest.skip("automatic updates are switched off")
    timer = "dnf-automatic.timer" if _is_el(host) else "apt-daily-upgrade.timer"
    assert host.service(timer).is_enabled, f"{timer} does not start at boot"
    assert host.service(timer).is_running, f"{timer} does not run"
    shown = host.run(
        "systemctl show --property=TimersCalendar --property=RandomizedDelayUSec %s", timer
    )
    hour, minute = map(int, variables.get("base_updates_start", "03:00").split(":"))
    window = variables.get("base_updates_window_minutes", 60)
    turn = variables.get("base_updates_turn", 0)
    groups = variables.get("base_updates_groups", ())
    name = variables.get("base_hostname", "").partition(".")[0]
    keeps_turn = any(group.get(name) == turn for group in groups)
    turns = range(UPDATE_WINDOWS) if keeps_turn else [turn]
    # Each turn starts two window lengths after the one before.
    begins = [hour * 60 + minute + turn * 2 * window for turn in turns]
    starts = "|".join(f" {begin // 60 % 24:02}:{begin % 60:02}:00" for begin in begins)
    calendars = re.findall(r"OnCalendar=([^;]*)", shown.stdout)
    assert len(calendars) == 1, f"{timer} starts at {len(calendars)} times"
    assert re.search(starts, calendars[0]), f"{timer} starts at {calendars[0].strip()}"
    if _is_el(host) and "CentOS Stream" in host.file("/etc/redhat-release").content_string:
        warn("CentOS Stream marks no update as one for security: run b2ct update regularly")


def test_next_kernel(host: Host, warn: Callable[[str], None]) -> None:
    """The kernel of the next boot has each module that the node needs"""
    script = shlex.join(["sh", "-c", role_program("base", "updates.sh"), "updates.sh"])
    page = "see docs/core/operate-the-site.md, A new kernel lacks a module"
    if skipped := host.check_output(f"{script} skipped-kernel"):
        warn(f"an older kernel boots, because {', '.join(skipped.splitlines())}; {page}")
    missing = host.check_output(f"{script} missing-modules")
    assert not missing, f"{', '.join(missing.splitlines())}: run b2ct update; {page}"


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
    # Only warnings: a denial stays in the log after its cause is mended, and a failure would keep
    # `b2ct update` from installing a better policy.
    if host.run("systemctl is-active auditd && command -v ausearch").rc != 0:
        warn("auditd does not run, so denials cannot be read: systemctl start auditd")
        return
    answer = host.run_expect([0], ASK_DENIALS)
    # The exit code of ausearch is the same for an error and for no match.
    if error := re.search("(?m)^Error .*", answer.stderr):
        warn(f"denials cannot be read: {error[0]}")
    denials = read_denials(answer.stdout)
    if denied := [str(one) for one in denials if one.concerns_a_service]:
        shown = "; ".join(denied[:5])
        if len(denied) > 5:
            shown += f"; and {len(denied) - 5} more"
        warn(f"denied since the node's start: {shown}; see docs/reference/roles.md, SELinux")
