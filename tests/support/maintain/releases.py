"""Bench nodes with an OpenNebula release installed: fakes of apt, onecfg, onedb and oned.

The fakes reproduce the pitfalls seen in the real programs. The database is a SQLite file, even
where it represents MariaDB. A file ``fail-NAME`` in the nodes' folder makes a program fail.
"""

from __future__ import annotations

import contextlib
import shutil
import sqlite3
from pathlib import Path

from b2ct.model.opennebula.lines import LINES, line_of
from tests.support.maintain.control import install_units
from tests.support.maintain.fixtures import FAKE_SSH

PASSWORD = "pass'word-of-the-database"
APT_SOURCE_FILE = "etc/apt/sources.list.d/opennebula.sources"
#: Like the bench's fake ssh, but each node can write to its /etc.
_SSH_WITH_WRITABLE_ETC = FAKE_SSH.replace(
    'mount -n -t overlay -o "lowerdir=$NODE/etc:/etc" etc /etc',
    "mount -n --bind etc /etc && mount -n --bind $NODES/sbin /usr/local/sbin",
)
_ONEDB = f'''#!/usr/bin/python3 -IS
import os, sqlite3, sys, time
nodes, verb = os.environ["NODES"], sys.argv[1]
code = open(os.environ["NODE"] + "/installed").read()
line = ".".join(code.split("opennebula ")[1].split(".")[:2])
database = sqlite3.connect(os.path.realpath(nodes + "/database"), isolation_level=None)
has = set(database.execute("SELECT shared, local FROM versions").fetchone())
if verb == "version":
    sys.exit(0 if has == {{line}} else 2)
if verb == "fsck":
    assert "--dry" in sys.argv and has == {{line}}, "Version mismatch"
    print("Total errors found:", found := int(os.path.exists(nodes + "/fail-fsck")))
    sys.exit(found)
assert not os.path.exists("/var/lock/one/one"), "First stop OpenNebula"
assert "--no-backup" in sys.argv, "its dump has the password in the list of processes"
if has != {{line}}:
    assert "opennebula-migration" in code, "missing migration descriptors"
    print("migrates", file=open(nodes + "/log", "a"), flush=True)
    database.execute("UPDATE versions SET shared = ?", [line])
    database.execute("ALTER TABLE history RENAME TO old_history")
    database.execute("CREATE TABLE history (body)")
    while os.path.exists(nodes + "/fail-slowly"):
        open(nodes + "/migration", "w").write(str(os.getpgid(0)))
        time.sleep(0.01)
    if os.path.exists(nodes + "/fail-onedb"):
        print("""Unknown error running 'mysqldump -u oneadmin -p'{PASSWORD}' -h localhost'""")
        sys.exit(255)
    database.execute("INSERT INTO history SELECT * FROM old_history")
    database.execute("DROP TABLE old_history")
    database.execute("UPDATE versions SET local = ?", [line])
'''
_PROGRAMS = {
    "sync": "",
    "runuser": 'shift 3; AS=oneadmin exec "$@"',
    # A systemd unit runs in its own process group.
    "systemd-run": """shift 3
        exec setsid --wait "$1" "$2" "$3" "$4" "$(printf %s "$5" | sed 's/\\$\\$/$/g')" """,
    "dpkg-query": """case $3 in opennebula-common) sed -n 's/^opennebula-common //p' ;;
        *) cat ;; esac <$NODE/installed | sed 's/$/ installed/'""",
    "apt-cache": f"""read -r line </{APT_SOURCE_FILE}; cat $NODES/repo/$line $NODE/installed |
        sed -n "/^$2 /{{s/.* /  Candidate: /p;q}}" """,
    "apt-get": f"""read -r line </{APT_SOURCE_FILE}
        case $* in
        update*) exec test -e $NODES/repo/$line ;;
        download*) grep -qx "${{3%=*}} ${{3#*=}}" $NODES/repo/$line && : >$3.deb; exit ;;
        *dpkg-repack) exit 100 ;;
        *--download-only*) exit ;; esac
        for word; do case $word in install | -* | *::*) continue ;; esac
            word=${{word#./}}; name=${{word%=*}}; name=${{name%-}}; version=${{word#*=}}
            sed -i "/^$name /d" $NODE/installed; rm -f $NODE/units/$name.service
            case $word in *-) continue ;; esac
            echo $name ${{version%.deb}} >>$NODE/installed
            case $name in *-flow | *-gate | *-fireedge | *-sunstone) : >$NODE/units/$name.service ;;
            opennebula) echo exec oned >$NODE/units/$name.service
                case $version in 6*) : ;; *) rm -f $NODE/units/$name-scheduler.service ;; esac
                # Debian starts what it installs.
                systemctl start opennebula 2>/dev/null
                [ ! -e $NODES/fail-apt ] || [ $version != ${{version%.deb}} ] || exit 100 ;; esac
        done""",
    "onecfg": """case $1 in
        init) echo "version: $4" >/etc/onecfg.conf ;;
        upgrade) ! grep -q outdated /etc/onecfg.conf && [ ! -e $NODES/fail-onecfg ] &&
            { cat $3/etc/one/oned.conf; echo GRPC 0.0.0.0; } >/etc/one/oned.conf ;; esac""",
    "oned": """if grep 0.0.0.0 /etc/one/oned.conf || ! onedb version; then
            echo $(cat $NODE/name) starts too early >>$NODES/log; exit 255; fi
        ! grep -qsf $NODES/fail-oned $NODE/installed""",
    "onehost": '[ "$AS" = oneadmin ] && echo "$*" >>$NODES/log',
    "mariadb": """case $* in *wsrep*) cat $NODES/galera 2>/dev/null || : ;;
        *) grep -aoh 'old_[a-z]*' $NODES/tables 2>/dev/null || : ;; esac""",
}
_DATABASE_PROGRAMS = {
    "backup": "cp -L $NODES/database /var/$1.$$ && echo /var/$1.$$",
    "restore": '[ $2 = --discard-current ] && cat "$3" >$NODES/database',
}


def package_list(version, *extra_names):
    """Return a ``name version`` line for each package of an OpenNebula release."""
    line = line_of(version)
    names = ("opennebula-common", *line.frontend_packages, *line.node_packages, *extra_names)
    return "".join(f"{name} {version}-1\n" for name in names)


def publish_release(bench, version):
    """Make a version the only release in the fake apt repository of its release line."""
    line = line_of(version)
    bench.write(bench.nodes / "repo" / line.name, package_list(version, *line.migration_packages))


def give_nodes_own_etc(bench):
    """Give each node its own writable /etc."""
    bench.program(bench.nodes.parent / "bin/ssh", _SSH_WITH_WRITABLE_ETC)
    (bench.nodes / "sbin").mkdir()
    for name in bench.data["nodes"]:
        etc = bench.nodes / name / "etc"
        for folder in (etc / "alternatives", bench.nodes / name / "var/log"):
            folder.mkdir()
        (etc / "alternatives/awk").symlink_to(Path("/usr/bin/awk").resolve())
        for file in ("passwd", "group", "ld.so.cache"):
            shutil.copy(f"/etc/{file}", etc)


def install(bench, version, *, sqlite=False):
    """Fake an installed OpenNebula release on all nodes of the test site, ready to upgrade.

    This sets up the fake apt, onecfg, onedb and oned, an apt repository for each release series
    (``line``), and a small database. Control nodes get the front-end packages, and the others the
    node packages. The active front-end is control2 if it exists.
    """
    give_nodes_own_etc(bench)
    bench.program(bench.nodes / "bin/onedb", _ONEDB)
    for name, text in _PROGRAMS.items():
        bench.program(bench.nodes / "bin" / name, f"#!/bin/sh\n{text}\n")
    for name, text in _DATABASE_PROGRAMS.items():
        bench.program(bench.nodes / f"sbin/b2ct-database-{name}", f"#!/bin/sh\n{text}\n")
    line = line_of(version).name
    is_ha_pair = "control2" in bench.data["nodes"]
    for other_line in LINES:
        publish_release(bench, version if other_line == line else f"{other_line}.0")
    for name in bench.data["nodes"]:
        is_control = name.startswith("control")
        if not (is_ha_pair and is_control):
            install_units(bench, name, line, active=is_control)
        node_packages = package_list(version).splitlines(keepends=True)
        node_packages = [
            package
            for package in node_packages
            if "common" in package or ("node" in package) != is_control
        ]
        bench.put(name, "installed", "".join(node_packages))
        bench.put(name, APT_SOURCE_FILE, f"{line}\n")
        if is_control:
            bench.put(name, "units/opennebula.service", "exec oned")
            bench.put(name, "etc/one/oned.conf", "an admin's setting\n")
            bench.put(name, "etc/onecfg.conf", f"version: '{version}'\noutdated: true\n")
            bench.put(name, "var/lib/one/remotes/etc/kvmrc")
            bench.put(name, "var/lock/one/one")
    if sqlite:
        (bench.nodes / "database").symlink_to(bench.nodes / "control1/var/lib/one/one.db")
    bench.data["opennebula"]["database"] = "sqlite" if sqlite else "mariadb"
    bench.save()
    with contextlib.closing(sqlite3.connect(bench.nodes / "database")) as database:
        database.executescript(
            f"CREATE TABLE versions AS SELECT '{line}' AS shared, '{line}' AS local;"
            " CREATE TABLE history AS SELECT 'a record' AS body"
        )
