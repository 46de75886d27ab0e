"""What the tests' own OpenNebula packages hold: names, paths, units and users of the real ones.

Nothing of OpenNebula is in them. ``oned`` is the double in ``tests/support/doubles/oned``; the
web services are stand-ins that listen where the real ones do and say who they are.
"""

from __future__ import annotations

from pathlib import Path

from tests.containers.places import ROOT
from tests.containers.vendor import File, Package
from tests.opennebula.node import node

DOUBLE = ROOT / "tests/support/doubles/oned"
_HERE = Path(__file__).parent / "files"
_LIB = "/usr/lib/one/double"

_ONED = ":one_xmlrpc: http://localhost:2633/RPC2\n"
_GATE = f"{_ONED}:restricted_actions:\n  #- deploy\n"
_SUNSTONE = (
    f"{_ONED}:host: 0.0.0.0\n:port: 9869\n:public_fireedge_endpoint: http://localhost:2616\n"
)
_OF_7_0 = {
    "oned.conf": "",
    "oneflow-server.conf": f"{_ONED}:host: 127.0.0.1\n:port: 2474\n",
    "onegate-server.conf": f":host: 127.0.0.1\n:port: 5030\n{_GATE}",
    "fireedge-server.conf": "host: '0.0.0.0'\nport: 2616\n"
    "one_xmlrpc: 'http://localhost:2633/RPC2'\nguacd:\n  port: 4822\n  host: 'localhost'\n",
}
_OF_7_2 = _OF_7_0 | {"oned.conf": 'GRPC_PORT = 2634\nGRPC_LISTEN_ADDRESS = "0.0.0.0"\n'}
#: Keys and values for addresses, as in src/*/etc and share/etc of the vendor's tags
#: release-6.10.0.1, -7.0.1, -7.2.0 and -7.4.0. The text of oned.conf is added to files/oned.conf.
CONFIGURATIONS = {
    "6.10": _OF_7_0 | {"sunstone-server.conf": _SUNSTONE},
    "7.0": _OF_7_0,
    "7.2": _OF_7_2,
    "7.4": _OF_7_2
    | {"onegate-server.conf": f":server:\n  :bind: 127.0.0.1\n  :port: 5030\n{_GATE}"},
}

_ACCOUNT = """\
getent group oneadmin >/dev/null || groupadd --system --gid 9869 oneadmin
getent passwd oneadmin >/dev/null || useradd --system --uid 9869 --gid oneadmin \\
    --home-dir /var/lib/one --shell /bin/bash oneadmin
"""
#: The real packages do the same: a key, and a password of their own making.
_FIRST = """\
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
#: Holds oneadmin's key for the drivers, at the vendor's place. As there, a shell starts it: SELinux
#: does not let systemd do that.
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


def _unit(description: str, command: str, kind: str, after: str = "") -> str:
    return (
        f"[Unit]\nDescription={description}\nAfter=network.target {after}\n\n[Service]\n"
        f"Type={kind}\nUser=oneadmin\nGroup=oneadmin\nExecStart={command}\nRestart=on-failure\n"
        "RestartSec=2\n\n[Install]\nWantedBy=multi-user.target\n"
    )


def _service(name: str, title: str, file: str, files: dict[str, str], *needs: str) -> Package:
    """Give a web service: its configuration, its unit, and the stand-in that reads the former."""
    command = f"/usr/bin/python3 {_LIB}/service.py {title} /etc/one/{file}"
    return Package(
        f"opennebula-{name}",
        files={
            f"/etc/one/{file}": File(files[file], 0o640, "oneadmin"),
            f"/usr/lib/systemd/system/opennebula-{name}.service": File(
                _unit(f"{title} (a stand-in of the tests)", command, "simple", "opennebula.service")
            ),
        },
        requires=("opennebula-common", *needs),
        units=(f"opennebula-{name}.service",),
    )


#: The scheduler's limits, and since 7.0 the script beside which b2ct installs its own.
_SCHEDULER = {
    True: {"/etc/one/sched.conf": File("MAX_DISPATCH = 30\nMAX_HOST     = 1\n", 0o640, "oneadmin")},
    False: {
        "/etc/one/schedulers/rank.conf": File("MAX_HOST = 1\n", 0o640, "oneadmin"),
        "/var/lib/one/remotes/tm/local/clone": File("#!/bin/sh\nexit 1\n", 0o755),
    },
}


def packages(version: str) -> tuple[Package, ...]:
    """Give the packages of a release line."""
    files = CONFIGURATIONS[version]
    classic = "sunstone-server.conf" in files
    double = {
        f"{_LIB}/oned/{path.name}": File(path.read_text()) for path in sorted(DOUBLE.glob("*.py"))
    }
    if not double:
        raise SystemExit(f"{DOUBLE} holds no double of oned")
    oned = _unit("oned (a double of the tests)", "/usr/bin/oned -f", "notify")
    # As in the vendor's unit. After a failover, nothing else starts it.
    oned = oned.replace("[Unit]\n", "[Unit]\nWants=opennebula-hem.service\n")
    oned = oned.replace("[Unit]\n", f"[Unit]\nWants={_AGENT}\nAfter={_AGENT}\n")
    units = {"/usr/lib/systemd/system/opennebula.service": File(oned)}
    # The roles start them; they do nothing.
    for name in ("hem", "scheduler") if classic else ("hem",):
        title = f"{name} (a stand-in of the tests)"
        units[f"/usr/lib/systemd/system/opennebula-{name}.service"] = File(
            _unit(title, "/usr/bin/sleep infinity", "simple", "opennebula.service")
        )
    stand_in = (_HERE / "service.py").read_text().replace("@VERSION@", version)
    common = Package(
        "opennebula-common",
        folders=("/var/lib/one", "/var/log/one", "/etc/one", "/var/lib/one/datastores"),
        files={f"{_LIB}/service.py": File(stand_in)},
        requires_debian=("openssh-client",),
        requires_el=("openssh-clients",),
        pre=_ACCOUNT,
        # On NFS with root_squash, root cannot chown the datastores, even to their owner.
        post="chown --from=root oneadmin: /var/lib/one /var/log/one /var/lib/one/datastores\n",
    )
    server = Package(
        "opennebula",
        files={
            "/etc/one/oned.conf": File(
                (_HERE / "oned.conf").read_text() + files["oned.conf"], 0o640, "oneadmin"
            ),
            "/etc/one/auth/ldap_auth.conf": File(":order: []\n", 0o640, "oneadmin"),
            "/etc/one/monitord.conf": File(
                (_HERE / "monitord.conf").read_text(), 0o640, "oneadmin"
            ),
            **_SCHEDULER[classic],
            "/usr/bin/oned": File(
                (_HERE / "oned.py").read_text().replace("@VERSION@", f"{version}.0"), 0o755
            ),
            f"/usr/lib/systemd/system/{_AGENT}": File(_AGENT_UNIT),
            **double,
            **units,
        },
        requires=("opennebula-common",),
        post=_FIRST,
        units=tuple(path.rpartition("/")[2] for path in units),
    )
    found = [
        common,
        server,
        _service("flow", "OneFlow", "oneflow-server.conf", files),
        _service("gate", "OneGate", "onegate-server.conf", files),
        _service("fireedge", "FireEdge", "fireedge-server.conf", files, "opennebula-guacd"),
        _guacd(),
        node(),
    ]
    if classic:
        found.append(_service("sunstone", "Sunstone", "sunstone-server.conf", files))
    return tuple(found)


def _guacd() -> Package:
    """Return the stand-in of guacd: Python's web server has the same option for its address."""
    command = f"/usr/bin/python3 -m http.server --directory {_LIB} $OPTS 4822"
    unit = _unit("guacd (a stand-in of the tests)", command, "simple")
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
