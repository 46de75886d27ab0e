"""Contents of the tests' mock OpenNebula packages: the real names, paths, units and users.

They contain no OpenNebula code. ``oned`` is the test double in ``tests/support/doubles/oned``; the
web services are mocks that listen on the real ports and identify themselves.
"""

from __future__ import annotations

from pathlib import Path

from tests.containers.places import ROOT
from tests.containers.vendor import File, Package
from tests.opennebula.node import node

ONED_DOUBLE_DIR = ROOT / "tests/support/doubles/oned"
_FILES_DIR = Path(__file__).parent / "files"
_LIB_DIR = "/usr/lib/one/double"

_XMLRPC_LINE = ":one_xmlrpc: http://localhost:2633/RPC2\n"
_ONEGATE_CONF = f"{_XMLRPC_LINE}:restricted_actions:\n  #- deploy\n"
_SUNSTONE_CONF = (
    f"{_XMLRPC_LINE}:host: 0.0.0.0\n:port: 9869\n:public_fireedge_endpoint: http://localhost:2616\n"
)
_CONFIGS_7_0 = {
    "oned.conf": "",
    "oneflow-server.conf": f"{_XMLRPC_LINE}:host: 127.0.0.1\n:port: 2474\n",
    "onegate-server.conf": f":host: 127.0.0.1\n:port: 5030\n{_ONEGATE_CONF}",
    "fireedge-server.conf": "host: '0.0.0.0'\nport: 2616\ndebug_level: 2\n"
    "one_xmlrpc: 'http://localhost:2633/RPC2'\nguacd:\n  port: 4822\n  host: 'localhost'\n",
}
_CONFIGS_7_2 = _CONFIGS_7_0 | {"oned.conf": 'GRPC_PORT = 2634\nGRPC_LISTEN_ADDRESS = "0.0.0.0"\n'}
#: The address settings, as in src/*/etc and share/etc at the upstream tags release-6.10.0.1,
#: -7.0.1, -7.2.0 and -7.4.0. The text for oned.conf is appended to files/oned.conf.
CONFIGURATIONS = {
    "6.10": _CONFIGS_7_0 | {"sunstone-server.conf": _SUNSTONE_CONF},
    "7.0": _CONFIGS_7_0,
    "7.2": _CONFIGS_7_2,
    "7.4": _CONFIGS_7_2
    | {"onegate-server.conf": f":server:\n  :bind: 127.0.0.1\n  :port: 5030\n{_ONEGATE_CONF}"},
}

_CREATE_ONEADMIN = """\
getent group oneadmin >/dev/null || groupadd --system --gid 9869 oneadmin
getent passwd oneadmin >/dev/null || useradd --system --uid 9869 --gid oneadmin \\
    --home-dir /var/lib/one --shell /bin/bash oneadmin
"""
#: Like the real packages, generate an ssh key and a password for oneadmin.
_CREATE_CREDENTIALS = """\
if [ ! -e /var/lib/one/.ssh/id_rsa ]; then
    install -d -o oneadmin -g oneadmin -m 0700 /var/lib/one/.ssh
    runuser -u oneadmin -- ssh-keygen -q -t rsa -b 2048 -N '' -f /var/lib/one/.ssh/id_rsa
fi
if [ ! -e /var/lib/one/.one/one_auth ]; then
    install -d -o oneadmin -g oneadmin -m 0700 /var/lib/one/.one
    (umask 077; echo "oneadmin:$(od -An -N16 -tx1 /dev/urandom | tr -d ' \\n')" \\
        >/var/lib/one/.one/one_auth)
    chown oneadmin: /var/lib/one/.one/one_auth
fi
"""
_AGENT = "opennebula-ssh-agent.service"
#: The ssh-agent that holds oneadmin's key for the drivers, on the upstream socket path. As
#: upstream, a shell starts it, because SELinux does not let systemd start it directly.
_AGENT_UNIT = """\
[Service]
Type=forking
User=oneadmin
RuntimeDirectory=one
Environment=SSH_AUTH_SOCK=/run/one/ssh-agent.sock
ExecStart=/bin/sh -c 'exec /usr/bin/ssh-agent -a /run/one/ssh-agent.sock'
ExecStartPost=-/usr/bin/ssh-add
ExecReload=/usr/bin/ssh-add -D
ExecReload=/usr/bin/ssh-add
SuccessExitStatus=2
"""


def _unit_file(description: str, command: str, service_type: str, after: str = "") -> str:
    return (
        f"[Unit]\nDescription={description}\nAfter=network.target {after}\n\n[Service]\n"
        f"Type={service_type}\nUser=oneadmin\nGroup=oneadmin\nExecStart={command}\nRestart=on-failure\n"
        "RestartSec=2\n\n[Install]\nWantedBy=multi-user.target\n"
    )


def _web_service_package(
    name: str, title: str, config_name: str, configs: dict[str, str], *dependencies: str
) -> Package:
    """Return a web service's package: its configuration, and a unit that runs its mock."""
    command = f"/usr/bin/python3 {_LIB_DIR}/service.py {title} /etc/one/{config_name}"
    unit = _unit_file(f"{title} (a stand-in of the tests)", command, "simple", "opennebula.service")
    # As in the upstream unit of FireEdge, which starts guacd.
    for dependency in dependencies:
        unit = unit.replace("[Unit]\n", f"[Unit]\nWants={dependency}.service\n")
    return Package(
        f"opennebula-{name}",
        files={
            f"/etc/one/{config_name}": File(configs[config_name], 0o640, "oneadmin"),
            f"/usr/lib/systemd/system/opennebula-{name}.service": File(unit),
        },
        requires=("opennebula-common", *dependencies),
        units=(f"opennebula-{name}.service",),
    )


#: The scheduler's limits, keyed by whether the release is older than 7.0. Since 7.0 there is also
#: the clone script next to which b2ct installs its own.
_SCHEDULER_FILES = {
    True: {"/etc/one/sched.conf": File("MAX_DISPATCH = 30\nMAX_HOST     = 1\n", 0o640, "oneadmin")},
    False: {
        "/etc/one/schedulers/rank.conf": File("MAX_HOST = 1\n", 0o640, "oneadmin"),
        "/var/lib/one/remotes/tm/local/clone": File("#!/bin/sh\nexit 1\n", 0o755),
    },
}


def packages(version: str) -> tuple[Package, ...]:
    """Return the mock packages of a release line."""
    configs = CONFIGURATIONS[version]
    has_ruby_sunstone = "sunstone-server.conf" in configs
    double_files = {
        f"{_LIB_DIR}/oned/{path.name}": File(path.read_text())
        for path in sorted(ONED_DOUBLE_DIR.glob("*.py"))
    }
    if not double_files:
        raise SystemExit(f"{ONED_DOUBLE_DIR} holds no double of oned")
    oned_unit = _unit_file("oned (a double of the tests)", "/usr/bin/oned -f", "notify")
    # As in the upstream unit. After a failover, nothing else starts opennebula-hem.
    oned_unit = oned_unit.replace("[Unit]\n", "[Unit]\nWants=opennebula-hem.service\n")
    oned_unit = oned_unit.replace("[Unit]\n", f"[Unit]\nWants={_AGENT}\nAfter={_AGENT}\n")
    units = {"/usr/lib/systemd/system/opennebula.service": File(oned_unit)}
    # The roles start these units, so they must exist; they do nothing.
    for name in ("hem", "scheduler") if has_ruby_sunstone else ("hem",):
        title = f"{name} (a stand-in of the tests)"
        units[f"/usr/lib/systemd/system/opennebula-{name}.service"] = File(
            _unit_file(title, "/usr/bin/sleep infinity", "simple", "opennebula.service")
        )
    service_source = (_FILES_DIR / "service.py").read_text().replace("@VERSION@", version)
    common = Package(
        "opennebula-common",
        folders=("/var/lib/one", "/var/log/one", "/etc/one", "/var/lib/one/datastores"),
        files={f"{_LIB_DIR}/service.py": File(service_source)},
        requires_debian=("openssh-client",),
        requires_el=("openssh-clients",),
        pre=_CREATE_ONEADMIN,
        # On NFS with root_squash, root cannot chown the datastores, even to their owner.
        post="chown --from=root oneadmin: /var/lib/one /var/log/one /var/lib/one/datastores\n",
    )
    server = Package(
        "opennebula",
        files={
            "/etc/one/oned.conf": File(
                (_FILES_DIR / "oned.conf").read_text() + configs["oned.conf"], 0o640, "oneadmin"
            ),
            "/etc/one/auth/ldap_auth.conf": File(":order: []\n", 0o640, "oneadmin"),
            "/etc/one/monitord.conf": File(
                (_FILES_DIR / "monitord.conf").read_text(), 0o640, "oneadmin"
            ),
            **_SCHEDULER_FILES[has_ruby_sunstone],
            "/usr/bin/oned": File(
                (_FILES_DIR / "oned.py").read_text().replace("@VERSION@", f"{version}.0"), 0o755
            ),
            f"/usr/lib/systemd/system/{_AGENT}": File(_AGENT_UNIT),
            **double_files,
            **units,
        },
        requires=("opennebula-common",),
        post=_CREATE_CREDENTIALS,
        units=tuple(path.rpartition("/")[2] for path in units),
    )
    all_packages = [
        common,
        server,
        _web_service_package("flow", "OneFlow", "oneflow-server.conf", configs),
        _web_service_package("gate", "OneGate", "onegate-server.conf", configs),
        _web_service_package(
            "fireedge", "FireEdge", "fireedge-server.conf", configs, "opennebula-guacd"
        ),
        _guacd_package(),
        node(),
    ]
    if has_ruby_sunstone:
        all_packages.append(
            _web_service_package("sunstone", "Sunstone", "sunstone-server.conf", configs)
        )
    return tuple(all_packages)


def _guacd_package() -> Package:
    """Return a mock guacd package: Python's ``http.server`` has the same ``-b`` option."""
    command = f"/usr/bin/python3 -m http.server --directory {_LIB_DIR} $OPTS 4822"
    unit = _unit_file("guacd (a stand-in of the tests)", command, "simple")
    return Package(
        "opennebula-guacd",
        files={
            "/etc/one/guacd": File('OPTS="-b 0.0.0.0"\n'),
            "/usr/lib/systemd/system/opennebula-guacd.service": File(
                unit.replace("[Service]\n", "[Service]\nEnvironmentFile=-/etc/one/guacd\n")
            ),
        },
        requires=("opennebula-common",),
        units=("opennebula-guacd.service",),
    )
