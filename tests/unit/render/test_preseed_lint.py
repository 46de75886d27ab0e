"""Tests of the preseed linter: faulty preseeds and the message expected for each."""

from __future__ import annotations

import shutil

import pytest

from b2ct.load.vault import Secrets
from b2ct.model import ReleaseId
from b2ct.render import render_all
from b2ct.render.debian import lint, parse
from tests.support.installers.debian_installer import REPOSITORIES
from tests.support.installers.preseed import debian_site

pytestmark = pytest.mark.integration

WEAK_HASH = "$1$c6gY9e2h$7xL0zqH0R5m4V0yqk1Jw1."
STRONG_HASH = "$6$c6gY9e2hVv0.ZzNf$" + "x" * 86


@pytest.fixture(scope="module")
def valid_preseed():
    return render_all(debian_site(ReleaseId.DEBIAN_13), Secrets("site"), ["node1"])[0].text


@pytest.fixture(scope="module")
def preseed_with_hashes():
    """Provide a valid preseed with password hashes and additional repositories."""

    class OneHash:
        def hashed(self, account):
            return STRONG_HASH

    site = debian_site(ReleaseId.DEBIAN_13, install__repositories=REPOSITORIES)
    return render_all(site, OneHash(), ["node1"])[0].text


def lint_messages(text):
    """Lint a preseed and return each problem as ``line: message; hint``."""
    return [
        f"{problem.line}: {problem.message}; {problem.hint}"
        for problem in lint.problems("x.preseed", text)
    ]


def test_rendered_preseeds_pass_the_linter(valid_preseed, preseed_with_hashes):
    assert lint_messages(valid_preseed) == []
    assert lint_messages(preseed_with_hashes) == []


#: Each entry has a line to insert before the embedded script, and part of the expected message.
FAULTY_LINES = [
    ("d-i foo bogus x", "'foo' is not a valid name of a question"),
    ("d-i netcfg/choose_interface", "is not a valid line for debconf"),
    ("d-i netcfg/choose_interface picklist auto", "'picklist' is not a type that debconf knows"),
    ("d-i clock-setup/ntp boolean yes", "answered by true or false, not by 'yes'"),
    ("d-i netcfg/choose_interface picklist auto", "Unknown type picklist"),
    ("d-i partman-auto/method string lvm", "lets the installer write to a disk that no script"),
    ("d-i partman/confirm boolean true", "lets the installer write to a disk that no script"),
    ("d-i partman-auto/disk string /dev/sda", "names /dev/sda, which may be another disk"),
    ("d-i grub-installer/bootdev string /dev/nvme0n1", "names /dev/nvme0n1"),
    (
        "d-i partman-auto/disk string /dev/disk/by-id/usb-Ultra_4C53-0:0",
        "can match the USB key itself",
    ),
    ("d-i partman/early_command string sh /x", "continues when partman/early_command fails"),
    ("d-i preseed/early_command string sh /x", "continues when preseed/early_command fails"),
    ("d-i passwd/root-password password secret", "a password stands here in plaintext"),
    ("d-i passwd/user-password-again password secret", "a password stands here in plaintext"),
    ("d-i network-console/password password secret", "a password stands here in plaintext"),
    (
        f"d-i passwd/root-password-crypted password {WEAK_HASH}",
        "is not a strong password hash but a weak one",
    ),
    (
        "d-i passwd/root-password-crypted password hunter2",
        "is not a strong password hash but plain text",
    ),
    (
        f"d-i passwd/user-password-crypted password {STRONG_HASH}",
        "saves its answers, this hash too",
    ),
    ("d-i debian-installer/allow_unauthenticated boolean true", "switches a security check off"),
    (
        "d-i debian-installer/allow_unauthenticated_ssl boolean true",
        "switches a security check off",
    ),
    (
        "d-i apt-setup/local5/repository string http://repo.example.org/x stable main",
        "reached without encryption",
    ),
    (
        "d-i apt-setup/local5/repository string [trusted=yes] https://repo.example.org/x stable x",
        "packages of this repository are not verified",
    ),
    ("d-i apt-setup/services-select multiselect security", "added without encryption"),
    (
        "d-i pkgsel/include string sudo Bad_Name",
        "'Bad_Name' is not a valid name of a Debian package",
    ),
    ("tasksel tasksel/first multiselect standard, gnome", "task 'gnome' is unknown"),
    ("#b2ct|echo root:secret | chpasswd", "a script holds a password"),
    ("#b2ct|useradd -p secret x", "a script holds a password"),
    ("#b2ct|cat <<X\n#b2ct|-----BEGIN OPENSSH PRIVATE KEY-----", "a script holds a password"),
    ("#b2ct|wget --no-check-certificate https://x", "switches the check of certificates off"),
    ("#b2ct|curl -k https://x", "switches the check of certificates off"),
    ("#b2ct|apt-get --allow-unauthenticated install x", "switches the check of signatures off"),
    ("#b2ct|echo deb [trusted=yes] https://x x x", "switches the check of signatures off"),
    ("# {{ view.title }}", "a marker of the template is left in the text"),
]


@pytest.mark.parametrize(("line", "expected"), FAULTY_LINES)
def test_faulty_added_line_is_reported_with_its_line_number(valid_preseed, line, expected):
    """The line is inserted before the embedded script, whose lines start with ``#b2ct|``.

    A problem with line number 0 concerns the whole file, and is accepted too.
    """
    answers, script_mark, script = valid_preseed.partition("\n#b2ct|")
    first_line = answers.count("\n") + 2
    text = f"{answers}\n{line}{script_mark}{script}"
    matching = [problem for problem in lint_messages(text) if expected in problem]
    assert matching, lint_messages(text)
    with_line_number = [problem for problem in matching if not problem.startswith("0:")]
    last_line = first_line + line.count("\n")
    assert not with_line_number or with_line_number[0].startswith(
        (f"{first_line}:", f"{last_line}:")
    ), (first_line, with_line_number)


FAULTY_EDITS = [
    ("        guard_disk\n", "        :\n", "nothing calls guard_disk"),
    ("last_screen && break", "break", "nothing calls last_screen"),
    ("check-scrub", "look", "nothing checks that no copy of the preseed is left"),
    ("PasswordAuthentication no", "PasswordAuthentication yes", "sshd would accept passwords"),
    ("string /dev/@{disk}", "string /dev/sdb", "names /dev/sdb, which may be another disk"),
    (
        "'card @{nic:eno1}'",
        "'card @{nic:eno7}'",
        "NIC eno7 is not among those of the node",
    ),
    ("@{mac:eno1}", "@{mac:eno8}", "NIC eno8 is not among those of the node"),
    ("URIs: https://own", "URIs: http://own", "reached without encryption"),
    (
        "'Signed-By: /etc/apt/keyrings/own.asc'",
        "'Trusted: no'",
        "names no key",
    ),
    ("chpasswd --encrypted", "chpasswd", "a script holds a password"),
    (
        "d-i partman/early_command string sh /tmp/b2ct/script disk || { reboot; sleep 600; }\n",
        "",
        "nothing chooses the disk",
    ),
]


@pytest.mark.parametrize(("old", "new", "expected"), FAULTY_EDITS)
def test_linter_reports_each_faulty_edit_with_expected_message(
    preseed_with_hashes, old, new, expected
):
    assert old in preseed_with_hashes
    changed = preseed_with_hashes.replace(old, new)
    assert [problem for problem in lint_messages(changed) if expected in problem], lint_messages(
        changed
    )


def test_plain_http_is_allowed_only_for_the_sites_own_mirror():
    changes = {"install__mirrors": {"debian-13": {"url": "http://mirror.example.org/debian"}}}
    text = render_all(debian_site(ReleaseId.DEBIAN_13, **changes), Secrets("site"), ["node1"])[
        0
    ].text
    assert lint_messages(text) == []
    with_other_host = text.replace(
        "repository string http://mirror.", "repository string http://other."
    )
    assert [
        problem for problem in lint_messages(with_other_host) if "without encryption" in problem
    ]


def test_linter_reports_several_problems_in_one_run(valid_preseed):
    answers, script_mark, script = valid_preseed.partition("\n#b2ct|")
    text = f"{answers}\nd-i x\nd-i passwd/root-password password secret\n{script_mark}{script}"
    assert len(lint_messages(text)) >= 2


def test_linter_also_checks_with_debconf_set_selections(valid_preseed):
    """The line ``d-i only-two`` has too few fields for debconf."""
    assert shutil.which("debconf-set-selections")
    parse._run_debconf_check.cache_clear()
    answers, script_mark, script = valid_preseed.partition("\n#b2ct|")
    problems_found = lint.problems("x.preseed", f"{answers}\nd-i only-two{script_mark}{script}")
    assert any("debconf-set-selections" in problem.hint for problem in problems_found)


def test_linter_finds_syntax_error_without_debconf_installed(valid_preseed, monkeypatch, tmp_path):
    """An empty PATH hides debconf. The line ``d-i only-two`` has too few fields."""
    monkeypatch.setenv("PATH", str(tmp_path))
    parse._run_debconf_check.cache_clear()
    assert lint_messages(valid_preseed) == []
    assert lint_messages(valid_preseed.replace("\n#b2ct|", "\nd-i only-two\n#b2ct|", 1))
    parse._run_debconf_check.cache_clear()
