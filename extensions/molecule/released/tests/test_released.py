"""A site deployed by an earlier release upgrades to the same state as a fresh deployment."""

import contextlib
import json
import re
import subprocess

import pytest

from tests.containers import kills, released
from tests.containers.places import SCENARIOS
from tests.support.waiting import until

SITE = SCENARIOS / "released" / "inventory"
HOSTS = ("control1", "node1")
NODE_ARCHIVE = "/usr/lib/b2ct/b2ct_node.zip"
ONED_CALL_SCRIPT = """import json, sys, xmlrpc.client
method, *arguments = json.loads(sys.argv[1])
login = open("/var/lib/one/.one/one_auth").read().strip()
oned = xmlrpc.client.ServerProxy("http://127.0.0.1:2633/RPC2")
print(getattr(oned, method)(login, *arguments)[1])"""

# The exceptions are regular expressions. Each also matches everything below the paths it matches.
#: Not compared at all.
IGNORED_PATHS = (
    # The distribution's temporary files, copies, caches and logs.
    "/(dev|proc|run|sys|tmp|var/(backups|cache|log|tmp))",
    # The distribution's records of what has run, and the mirror's indexes.
    "/var/lib/(apt|chrony|dpkg/status-old|logrotate|systemd/timers|wtmpdb)",
    # Data files whose names the database and monitoring servers choose themselves.
    "/var/lib/(mysql|b2ct-batch-database/data|(b2ct-)?prometheus|slurm/slurmctld)/.+",
    # A timer writes the status page.
    "/srv/b2ct/www/status/.+",
    # Which of these exist depends on the last network change, and on the stages that ever ran.
    r"/var/lib/b2ct/(network/last/(new|old)/.+|receipts-before-[a-z]+\.json)",
    # Ansible's backup of the installer's /etc/hosts has a timestamp in its name.
    r"/etc/hosts\.[^/]+~",
)
#: Only names, owners and modes are compared, because the contents change while a site runs.
VOLATILE_PATHS = (
    # Records of b2ct's runs, with times and IDs.
    r"/var/lib/b2ct/(receipts[^/]*\.json|network)",
    # Metrics and usage data.
    "/var/lib/b2ct/metrics|/var/lib/one/b2ct/usage.db",
    # The database of the mock oned.
    "/var/lib/one/double.json",
)
#: The contents differ between sites, and an upgrade must keep them.
SECRET_PATHS = (
    # Random keys and passwords.
    "/etc/(machine-id|munge/munge.key|ssh/ssh_host_[^/]+)|/var/lib/dbus/machine-id",
    r"/var/lib/one/\.(one|ssh)",
    # The site's CA and its certificates.
    r"/etc/b2ct/(ca|tls)/.*(\.pem|\.csr)|/var/lib/b2ct/tls",
    "/usr/local/share/ca-certificates/b2ct.crt|/etc/ssl/certs/ca-certificates.crt",
    r"/etc/b2ct/prometheus/(prometheus|alertmanager)(\.password|-web\.yml)",
    # libvirt gives its filters and its network random IDs.
    r"/etc/libvirt/(nwfilter|qemu/networks)/[^/]+\.xml",
    # Contains the random passwords that lock consoles without their own.
    "/etc/libvirt/qemu.conf",
    # Contains the munge key.
    "/etc/b2ct/batch/queue.cloud-config",
)
#: The secret files that an upgrade does change.
RENEWED_SECRET_PATHS = (
    # serveradmin gets a new password behind the guard, which invalidates all earlier tokens.
    r"/var/lib/one/\.one/(oneflow|onegate|sunstone)_auth",
    # Consoles without a password get locked.
    "/etc/libvirt/qemu.conf",
    # The workers get new settings. munge's own file shows that the key is the same.
    "/etc/b2ct/batch/queue.cloud-config",
)
#: OpenNebula's packages contain these folders. The mock packages do not, so the first role that
#: needs them creates them.
OPENNEBULA_FOLDERS = ("/var/lib/one/remotes", "/var/lib/one/remotes/auth")


def run(*argv, expected_code=0):
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert result.returncode == expected_code, result.stdout + result.stderr
    return result.stdout


def verify():
    """Wait up to four minutes for monitoring data, then require `b2ct verify` to pass."""

    def monitoring_passes():
        argv = [kills.B2CT, "verify", SITE, "--only", "monitoring"]
        return subprocess.run(argv, capture_output=True, check=False).returncode == 0

    # After its start, Prometheus needs a minute for its first data.
    with contextlib.suppress(AssertionError):
        until("Prometheus has data", monitoring_passes, 240, pause_s=15)
    run(kills.B2CT, "verify", SITE)


def matches_any(patterns, path):
    """Return whether a pattern matches the path or one of its parent folders."""
    return any(re.fullmatch(f"(?:{pattern})(/.*)?", path) for pattern in patterns)


def snapshot_files():
    """Return the nodes' comparable files by (host, path); volatile contents are blanked."""
    all_files = released.files(HOSTS, IGNORED_PATHS)
    return {
        key: file._replace(content="") if matches_any(VOLATILE_PATHS, key[1]) else file
        for key, file in all_files.items()
        if key[1] not in OPENNEBULA_FOLDERS
    }


def assert_same(expected, actual):
    differences = [
        f"{':'.join(key)}: expected {expected.get(key)}, found {actual.get(key)}"
        for key in sorted(expected.keys() | actual.keys())
        if expected.get(key) != actual.get(key)
    ]
    assert not differences, "\n".join(differences)


def without_secrets(snapshot):
    """Return a file snapshot with the contents of secret files blanked."""
    return {
        key: file._replace(content="") if matches_any(SECRET_PATHS, key[1]) else file
        for key, file in snapshot.items()
    }


def runtime_state():
    """Return the enabled and running units, listening ports and firewall rules of the nodes."""
    return {line for line in kills.state(HOSTS) if not re.match(r"\w+: ([0-9a-f]{64}  )?/", line)}


@pytest.fixture(scope="module")
def fresh_state():
    """Deploy with this checkout, and return the file snapshot and the runtime state."""
    kills.deploy(SITE)
    verify()
    return snapshot_files(), runtime_state()


@pytest.fixture(scope="module", params=released.COMMITS, ids=lambda commit: commit[:8])
def release_files(request, tmp_path_factory, fresh_state):
    """Deploy new containers with an earlier release, and return their file snapshot."""
    folder = tmp_path_factory.mktemp("release")
    release_prefix = released.checkout(request.param, folder)
    run("podman", "rm", "--force", "--time=0", *HOSTS)
    playbook_argv = ("ansible-playbook", "--inventory", SITE, "--limit")
    run(*playbook_argv, ",".join(HOSTS), SCENARIOS / "shared/create.yml")
    run(*playbook_argv, ",".join(("localhost", *HOSTS)), SITE.parent / "prepare.yml")
    run(*release_prefix, kills.B2CT, "deploy", SITE)
    snapshot = snapshot_files()
    # Check that the release really did the deployment: only later releases install the archive of
    # node programs.
    assert (("control1", NODE_ARCHIVE) in snapshot) == (
        folder / "plugins/module_utils/node"
    ).exists()
    return snapshot


@pytest.fixture(scope="module")
def upgraded_files(release_files):
    """Deploy this checkout over the earlier release, and return the file snapshot."""
    kills.deploy(SITE)
    verify()
    return snapshot_files()


# The next three come first, because they need the nodes as the release has left them.
def test_plan_changes_no_file_on_nodes_of_earlier_release(release_files):
    run(kills.B2CT, "plan", SITE)
    assert_same(release_files, snapshot_files())


@pytest.mark.usefixtures("release_files")
def test_plan_reports_unknown_server_cipher_account():
    """On the earlier release's site, add an account whose driver lets it act as any user."""

    def call_oned(*call):
        return run(
            "podman", "exec", "control1", "python3", "-c", ONED_CALL_SCRIPT, json.dumps(call)
        )

    user_id = int(call_oned("one.user.allocate", "portal", "its-password", "server_cipher", []))
    try:
        assert "portal with server_cipher" in run(kills.B2CT, "plan", SITE, expected_code=1)
    finally:
        call_oned("one.user.delete", user_id)


@pytest.mark.usefixtures("release_files")
def test_status_finds_no_problem_on_nodes_of_earlier_release():
    assert json.loads(run(kills.B2CT, "status", SITE, "--json"))["problems"] == []


def test_upgraded_site_has_same_files_as_fresh_site(fresh_state, upgraded_files):
    """``fresh_state`` is (files, runtime state). The contents of secrets differ between sites."""
    assert_same(without_secrets(fresh_state[0]), without_secrets(upgraded_files))


@pytest.mark.usefixtures("upgraded_files")
def test_upgraded_site_has_same_units_and_ports_as_fresh_site(fresh_state):
    """``fresh_state`` is (files, runtime state) of a site that this checkout deployed anew."""
    assert runtime_state() == fresh_state[1]


def test_upgrade_keeps_secrets(release_files, upgraded_files):
    kept_paths = [
        key
        for key in release_files
        if matches_any(SECRET_PATHS, key[1]) and not matches_any(RENEWED_SECRET_PATHS, key[1])
    ]
    secrets = {key: release_files[key].content for key in kept_paths}
    assert_same(
        secrets, {key: upgraded_files[key].content for key in secrets.keys() & upgraded_files}
    )


def test_a_second_deployment_changes_nothing(upgraded_files):
    assert kills.changes(kills.deploy(SITE, "--full")) == []
    assert_same(upgraded_files, snapshot_files())
