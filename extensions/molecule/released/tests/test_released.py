"""A site that a release has deployed takes today's deployment, and is then like a fresh one."""

import contextlib
import json
import re
import subprocess

import pytest

from tests.containers import kills, released
from tests.containers.places import SCENARIOS
from tests.support.waiting import until

#: The commit of each release from which sites are upgraded.
RELEASES = (
    "d1c335213dcd9e26508bdd677601b0dc3c46c156",
    "09e8e9a82ba29b2eb04080f3f4a27d5833b09ce1",
    "ca2e8d9dbf9647feefd50c300abccccab33ee0fa",
)

SITE = SCENARIOS / "released" / "inventory"
HOSTS = ("control1", "node1")
ARCHIVE = "/usr/lib/b2ct/b2ct_node.zip"
CALL = """import json, sys, xmlrpc.client
method, *arguments = json.loads(sys.argv[1])
login = open("/var/lib/one/.one/one_auth").read().strip()
oned = xmlrpc.client.ServerProxy("http://127.0.0.1:2633/RPC2")
print(getattr(oned, method)(login, *arguments)[1])"""

# The exceptions are regular expressions. Each also holds for all that is below its paths.
#: Not compared at all.
DATA = (
    # The distribution's temporary files, copies, caches and logs.
    "/(dev|proc|run|sys|tmp|var/(backups|cache|log|tmp))",
    # Its notes of what has run, and the mirror's indexes.
    "/var/lib/(apt|chrony|dpkg/status-old|logrotate|systemd/timers|wtmpdb)",
    # Servers name the files of their data themselves.
    "/var/lib/(mysql|b2ct-batch-database/data|(b2ct-)?prometheus|slurm/slurmctld)/.+",
    # A timer writes the status page.
    "/srv/b2ct/www/status/.+",
    # Which of these exist depends on the last network change, and on the stages that ever ran.
    r"/var/lib/b2ct/(network/last/(new|old)/.+|receipts-before-[a-z]+\.json)",
    # Ansible's copy of the installer's file has the time in its name.
    r"/etc/hosts\.[^/]+~",
)
#: Only names, owners and modes are compared, because the contents change while a site runs.
RECORDS = (
    # What b2ct's runs have done, with times and IDs.
    r"/var/lib/b2ct/(receipts[^/]*\.json|network)",
    # Measurements.
    "/var/lib/b2ct/metrics|/var/lib/one/b2ct/usage.db",
    # The database of the double of oned.
    "/var/lib/one/double.json",
)
#: Each site has other contents, which an upgrade must keep.
SECRETS = (
    # Random keys and passwords.
    "/etc/(machine-id|munge/munge.key|ssh/ssh_host_[^/]+)|/var/lib/dbus/machine-id",
    r"/var/lib/one/\.(one|ssh)",
    # The site's authority, and its certificates.
    r"/etc/b2ct/(ca|tls)/.*(\.pem|\.csr)|/var/lib/b2ct/tls",
    "/usr/local/share/ca-certificates/b2ct.crt|/etc/ssl/certs/ca-certificates.crt",
    r"/etc/b2ct/prometheus/(prometheus|alertmanager)(\.password|-web\.yml)",
    # libvirt gives its filters and its network random IDs.
    r"/etc/libvirt/(nwfilter|qemu/networks)/[^/]+\.xml",
    # It has munge's key.
    "/etc/b2ct/batch/queue.cloud-config",
)
#: The secrets' files that an upgrade does change.
RENEWED = (
    # serveradmin gets a new password behind the guard, which ends all earlier tokens.
    r"/var/lib/one/\.one/(oneflow|onegate|sunstone)_auth",
    # The workers get new settings. munge's own file shows that the key is the same.
    "/etc/b2ct/batch/queue.cloud-config",
)
#: OpenNebula's packages have these folders. The double's do not, so the first role makes them.
OF_THE_VENDOR = ("/var/lib/one/remotes", "/var/lib/one/remotes/auth")


def run(*words, code=0):
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


def verify():
    def is_measured():
        argv = [kills.B2CT, "verify", SITE, "--only", "monitoring"]
        return subprocess.run(argv, capture_output=True, check=False).returncode == 0

    # After its start, Prometheus needs a minute for its first data.
    with contextlib.suppress(AssertionError):
        until("Prometheus has data", is_measured, 240, pause_s=15)
    run(kills.B2CT, "verify", SITE)


def among(patterns, path):
    return any(re.fullmatch(f"(?:{pattern})(/.*)?", path) for pattern in patterns)


def files():
    found = released.files(HOSTS, DATA)
    return {
        key: file._replace(content="") if among(RECORDS, key[1]) else file
        for key, file in found.items()
        if key[1] not in OF_THE_VENDOR
    }


def assert_same(expected, found):
    differences = [
        f"{':'.join(key)}: expected {expected.get(key)}, found {found.get(key)}"
        for key in sorted(expected.keys() | found.keys())
        if expected.get(key) != found.get(key)
    ]
    assert not differences, "\n".join(differences)


def without_secrets(found):
    return {
        key: file._replace(content="") if among(SECRETS, key[1]) else file
        for key, file in found.items()
    }


def units():
    """Return what is enabled, runs and listens, and the firewall."""
    return {line for line in kills.state(HOSTS) if not re.match(r"\w+: ([0-9a-f]{64}  )?/", line)}


@pytest.fixture(scope="module")
def fresh():
    kills.deploy(SITE)
    verify()
    return files(), units()


@pytest.fixture(scope="module", params=RELEASES, ids=lambda commit: commit[:8])
def old(request, tmp_path_factory, fresh):
    """Let a release deploy new containers, and return their files."""
    folder = tmp_path_factory.mktemp("release")
    as_release = released.checkout(request.param, folder)
    run("podman", "rm", "--force", "--time=0", *HOSTS)
    play = ("ansible-playbook", "--inventory", SITE, "--limit")
    run(*play, ",".join(HOSTS), SCENARIOS / "shared/create.yml")
    run(*play, ",".join(("localhost", *HOSTS)), SITE.parent / "prepare.yml")
    run(*as_release, kills.B2CT, "deploy", SITE)
    found = files()
    # The nodes show it, too: only later releases have the package of the programs.
    assert (("control1", ARCHIVE) in found) == (folder / "plugins/module_utils/node").exists()
    return found


@pytest.fixture(scope="module")
def upgraded(old):
    kills.deploy(SITE)
    verify()
    return files()


# The next three come first, because they need the nodes as the release has left them.
def test_plan_changes_nothing(old):
    run(kills.B2CT, "plan", SITE)
    assert_same(old, files())


@pytest.mark.usefixtures("old")
def test_plan_names_a_portal_s_account():
    def ask(*call):
        return run("podman", "exec", "control1", "python3", "-c", CALL, json.dumps(call))

    number = int(ask("one.user.allocate", "portal", "its-password", "server_cipher", []))
    try:
        assert "portal with server_cipher" in run(kills.B2CT, "plan", SITE, code=1)
    finally:
        ask("one.user.delete", number)


@pytest.mark.usefixtures("old")
def test_status_works_on_the_old_nodes():
    assert json.loads(run(kills.B2CT, "status", SITE, "--json"))["problems"] == []


def test_the_site_has_the_files_of_a_fresh_one_and_no_others(fresh, upgraded):
    assert_same(without_secrets(fresh[0]), without_secrets(upgraded))


@pytest.mark.usefixtures("upgraded")
def test_the_same_units_run_and_the_same_ports_are_open(fresh):
    assert units() == fresh[1]


def test_the_site_keeps_its_secrets(old, upgraded):
    kept = [key for key in old if among(SECRETS, key[1]) and not among(RENEWED, key[1])]
    secrets = {key: old[key].content for key in kept}
    assert_same(secrets, {key: upgraded[key].content for key in secrets.keys() & upgraded})


def test_a_second_deployment_changes_nothing(upgraded):
    assert kills.changes(kills.deploy(SITE, "--full")) == []
    assert_same(upgraded, files())
