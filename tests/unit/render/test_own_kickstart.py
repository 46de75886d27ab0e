"""Test the validation of a kickstart that the admin has written."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from b2ct.errors import ProblemsError
from b2ct.render.el.own import Target, read_kickstart, validate_kickstart
from tests.support.media.own_kickstart import OWN_KICKSTART

USB_KEY = Target(9, is_usb_key=True, is_unattended=False, has_packages=False)
ISO = replace(USB_KEY, is_usb_key=False)
HASH = "$6$salt$" + "a" * 86
#: The number of the first line that is appended to the kickstart.
ADDED = OWN_KICKSTART.count("\n") + 1
ONLY_USE = "ignoredisk --only-use=sda"
#: As in the anaconda-ks.cfg of a server that was installed from a DVD.
DVD_APPSTREAM = "file:///run/install/sources/mount-0000-cdrom/AppStream"


def validate(text, target=USB_KEY):
    return validate_kickstart(Path("own.ks"), text, target)


def only_problem(text, target=USB_KEY):
    with pytest.raises(ProblemsError) as caught:
        validate(text, target)
    (problem,) = caught.value.problems
    return problem


@pytest.mark.parametrize(
    ("added", "offset", "remedy"),
    [
        ("rootpw hunter2", 0, "rootpw --iscrypted HASH"),
        ("rootpw --plaintext 'hunter2 and more'", 0, "rootpw --iscrypted HASH"),
        ("rootpw hunter2 # not --iscrypted", 0, "rootpw --iscrypted HASH"),
        ("rootpw --iscrypted hunter2", 0, "rootpw --iscrypted HASH"),
        ("rootpw my hunter2 words", 0, "rootpw --iscrypted HASH"),
        ("user --name=ada --password hunter2", 0, "--iscrypted --password=HASH"),
        ("user --name=ada --pass=hunter2", 0, "--iscrypted --password=HASH"),
        ("sshpw --username=ada hunter2", 0, "--sshkey"),
        ("sshpw --username ada hunter2", 0, "--sshkey"),
        ("bootloader --password=hunter2", 0, "grub2-mkpasswd-pbkdf2"),
        ("autopart --encrypted --passphrase=hunter2", 0, "the installer then asks"),
        ("vnc --password=hunter2", 0, "write text"),
        ("iscsi --ipaddr=192.0.2.9 --user=a --password=hunter2", 0, "after the installation"),
        ("rhsm --organization=1 --activation-key=hunter2", 0, "after the installation"),
        ("repo --name=a --baseurl=https://ada:hunter2@example.org/", 0, "remove USER:PASSWORD@"),
        ("repo --name=a --baseurl=https://example.org/?token=hunter2", 0, "remove it"),
        ("#rootpw --plaintext hunter2", 0, "remove it"),
        ("%post\necho root:hunter2 | chpasswd\n%end", 1, "use a hash"),
        ("%post\necho hunter2 | /usr/bin/passwd --stdin root\n%end", 1, "use a hash"),
        ("%post\ncurl -u ada:hunter2 https://example.org\n%end", 1, "remove it"),
        ("%post\nexport DB_PASSWORD='hunter2'\n%end", 1, "remove it"),
        ("%post\nipa-client-install --password hunter2\n%end", 1, "remove it"),
        ("%post\necho root:hunter2 | chroot /mnt/sysimage chpasswd\n%end", 1, "use a hash"),
        ("%post\necho root:hunter2 | chpasswd; uuidgen >/etc/id\n%end", 1, "use a hash"),
        ("%post\nuuidgen >/etc/id && echo root:hunter2 | chpasswd\n%end", 1, "use a hash"),
        ("%post\necho root:hunter2 | chpasswd  # from pwgen\n%end", 1, "use a hash"),
        ("%post\necho root:hunter2 | chpasswd && echo -e done\n%end", 1, "use a hash"),
        ("%post\necho 'root:hunter2;a #b' | chpasswd\n%end", 1, "use a hash"),
        ("%post\nuuidgen | tr -d - >/etc/id; echo root:hunter2 | chpasswd\n%end", 1, "use a hash"),
        ("%post\nid=$(uuidgen); echo root:hunter2 | chroot $ROOT chpasswd\n%end", 1, "use a hash"),
        ("%post\necho a:$(pwgen) | chpasswd; echo b:hunter2 | chpasswd\n%end", 1, "use a hash"),
        ("%post\necho root:hunter2 | chpasswd >/tmp/$(uuidgen)\n%end", 1, "use a hash"),
        ("%post\nuuidgen >/etc/id& echo root:hunter2 | chpasswd\n%end", 1, "use a hash"),
        ("%post\nchpasswd <<< root:hunter2  # from pwgen\n%end", 1, "use a hash"),
        ("%post\nchpasswd -c SHA512 <<EOF\nroot:hunter2\nEOF\n%end", 1, "use a hash"),
        ("%post\npasswd --stdin root <<< hunter2\n%end", 1, "remove it"),
        ("%post\necho -e 'hunter2\\nhunter2' | passwd root\n%end", 1, "remove it"),
        ("%post\nusermod -p $(openssl passwd -6 hunter2) root\n%end", 1, "remove it"),
        ("%post\necho hunter2 | realm join -U ada example.org\n%end", 1, "remove it"),
        ("%post\necho 'hunter2$' | kinit ada\n%end", 1, "remove it"),
        ("%post\nnet ads join -U ada%hunter2\n%end", 1, "remove it"),
        ("%post\nipa-client-install -U -p ada -w hunter2\n%end", 1, "remove it"),
        ("%post\necho 'ldap_default_authtok = hunter2' >>sssd.conf\n%end", 1, "remove it"),
        ("%post\nsshpass -p hunter2 scp example.org:a .\n%end", 1, "remove it"),
        ("%post\necho -n hunter2 | cryptsetup luksAddKey /dev/sda2 key\n%end", 1, "remove it"),
        ("%post\nclevis luks bind -k - -d /dev/sda2 tpm2 {} <<<'hunter2'\n%end", 1, "remove it"),
        ("%post\ncurl -H 'Authorization: Bearer hunter2' example.org\n%end", 1, "remove it"),
        ("repo --name=a --baseurl=http://a/ --proxy=ada:hunter2@b:3128", 0, "USER:PASSWORD@"),
        ('%pre\necho "rootpw hunter2" >/tmp/a\n%end', 1, "remove it"),
        ("%pre\necho rootpw hunter2 >/tmp/a\n%end", 1, "remove it"),
        ('%pre\necho "part / --passphrase=hunter2" >/tmp/a\n%end', 1, "remove it"),
    ],
)
def test_plaintext_secret_is_refused_and_not_repeated(added, offset, remedy):
    problem = only_problem(f"{OWN_KICKSTART}{added}\n")
    assert problem.line == ADDED + offset
    assert remedy in problem.hint
    assert "hunter2" not in str(problem)


@pytest.mark.parametrize(
    "added",
    [
        f"rootpw --iscrypted {HASH}",
        "rootpw --iscrypted --lock !!",
        f"user --name=ada --gecos='Ada L' --password={HASH} --iscrypted",
        f"sshpw --username ada --iscrypted {HASH}",
        "sshpw --username=ada --sshkey ssh-ed25519 AAAA",
        "bootloader --iscrypted --password=grub.pbkdf2.sha512.10000.AB.CD",
        "autopart --encrypted",
        "user --name=ada --iscrypted --password=!",
        "# Root password\n# rootpw sets the password of root",
        f"%post\necho 'root:{HASH}' | chpasswd -e\n%end",
        '%post\nPASSWORD=$(cat /dev/ttyS1)\njoin --password "$PASSWORD" --token=/etc/a\n%end',
        "%post\necho 'PermitRootLogin prohibit-password' >>/etc/ssh/sshd_config\n%end",
        '%post\necho "root:$(openssl rand -base64 32)" | chpasswd\n%end',
        "%post\nhead -c 30 /dev/urandom | base64 | passwd --stdin root\n%end",
        '%post\nnew=$(pwgen 20 1); echo "root:$new" | chpasswd\n%end',
        "%post\npw=$(tr -dc 'a-z#&' </dev/urandom | head -c20); echo root:$pw | chpasswd\n%end",
        '%post\nchpasswd <<< "root:$(pwgen 20 1)"\n%end',
        "%post\npw=$(sh -c 'pwgen 20 1'); echo root:$pw | chpasswd\n%end",
        "%post\nuseradd ada && mkdir -p data\n%end",
        "%post\nsed -i 's/^password=.*//' /etc/a\n%end",
        "%pre\ncase $word in token=*) value=${word#token=} ;; esac\n%end",
        "%post\necho YES | cryptsetup luksFormat /dev/sdb key\necho a || passwd -l root\n%end",
        "%post\nopenssl passwd -6 -salt abc -stdin </dev/ttyS1\n%end",
        "# Change the rootpw below",
        "%addon com_redhat_kdump --disable\n%end",
        "%pre\necho skipx >/tmp/part\n%end\n%include /tmp/part",
        "%include https://example.org/common.ks",
    ],
)
def test_sound_kickstart_is_accepted(added):
    validate(f"{OWN_KICKSTART}{added}\n")


@pytest.mark.parametrize(
    ("added", "message"),
    [
        ("langg en_US", "Unknown command"),
        ("timezone 'Europe/Rome", "No closing quotation"),
        ("%postt\n%end", "Unknown kickstart section"),
        ("%include common.ks", "common.ks will not be on the medium"),
        ("%include /tmp/part", "no %pre script writes it"),
        ("%ksappend https://example.org/common.ks", "before it has a network"),
        ("%post\r\ntrue\r\n%end", "Windows line ends"),
        ("cdrom", "this medium is not one"),
        ("repo --name=AppStream --baseurl=file:///run/install/repo/AppStream", "is not one"),
        (f"repo --name=AppStream --baseurl={DVD_APPSTREAM}", "this medium is not one"),
    ],
)
def test_what_would_stop_the_installer_is_refused_with_its_line(added, message):
    text = OWN_KICKSTART.replace("url --url", "#url --url")
    problem = only_problem(f"{text}{added}\n", ISO)
    assert problem.line == ADDED
    assert message in problem.message


@pytest.mark.parametrize(
    ("source", "has_packages"), [("cdrom", True), ("nfs --server=example.org --dir=/el9", False)]
)
def test_repository_in_the_mounted_source_is_accepted(source, has_packages):
    text = f"{source}\nrepo --name=AppStream --baseurl={DVD_APPSTREAM}\n"
    validate(text, replace(ISO, has_packages=has_packages))


def test_kickstart_without_commands_is_refused():
    assert "no kickstart command" in only_problem("%post\ntrue\n%end\n").message


def test_deprecated_option_is_only_a_note():
    (note,) = validate(f"{OWN_KICKSTART}timezone UTC --ntpservers=ntp.example.org\n").notes
    assert note.line == ADDED


@pytest.mark.parametrize(
    ("content", "line", "message"),
    [
        (OWN_KICKSTART.encode("utf-8-sig"), 1, "encoding"),
        (OWN_KICKSTART.encode("utf-16"), 1, "encoding"),
        ("text\n# città\n".encode("latin-1"), 2, "encoding"),
        (b"# mine\nd-i debian-installer/locale string en_US\n", 2, "a preseed for Debian"),
    ],
    ids=["bom", "utf-16", "latin-1", "preseed"],
)
def test_file_that_anaconda_cannot_read_is_refused(tmp_path, content, line, message):
    file = tmp_path / "own.ks"
    file.write_bytes(content)
    with pytest.raises(ProblemsError) as caught:
        read_kickstart(file)
    (problem,) = caught.value.problems
    assert problem.line == line
    assert message in problem.message


@pytest.mark.parametrize(
    ("ignoredisk", "layout"),
    [
        ("", "autopart"),
        ("", "part / --size=9000"),
        ("", "reqpart\npart / --size=9000 --ondisk=sda"),
        ("ignoredisk --drives=sdb", "autopart"),
    ],
)
def test_layout_that_may_take_the_usb_key_is_refused_only_there(ignoredisk, layout):
    text = OWN_KICKSTART.replace(ONLY_USE, ignoredisk).replace("autopart", layout)
    problem = only_problem(text)
    assert "the USB key" in problem.message
    validate(text, ISO)
    working_form = problem.hint.rpartition("write ")[2]
    validate(OWN_KICKSTART.replace(ONLY_USE, working_form).replace("autopart", layout))


def test_remedy_for_the_usb_key_still_spares_the_ignored_disks():
    text = OWN_KICKSTART.replace(ONLY_USE, "ignoredisk --drives=sdb,sdc")
    working_form = only_problem(text).hint.rpartition("write ")[2]
    assert "EVERY disk except sdb, sdc, " in validate(f"{text}{working_form}\n").erases[0]


def test_remedy_for_a_pattern_allows_no_further_disk():
    problem = only_problem(OWN_KICKSTART.replace(ONLY_USE, "ignoredisk --only-use=nvme0n1|sd*"))
    assert "also matches the USB key" in problem.message
    assert "--drives" not in problem.hint


def test_layout_from_pre_is_not_called_harmless():
    text = "%include /tmp/part\n%pre\necho clearpart --all >/tmp/part\n%end\n"
    (sentence,) = validate(text, ISO).erases
    assert "may erase EVERY disk" in sentence


@pytest.mark.parametrize(
    ("storage", "sentence"),
    [
        ("clearpart --all", "everything on EVERY disk (clearpart)"),
        ("clearpart --linux --drives=vda,vdb", "all Linux partitions on vda, vdb (clearpart)"),
        ("clearpart --list=vda2", "the partitions vda2"),
        ("ignoredisk --drives=vdb\nclearpart --all", "on EVERY disk except vdb"),
        ("ignoredisk --only-use=vda\nzerombr", "on vda (zerombr)"),
        ("part / --onpart=vda1\npart /home --onpart=vda2 --noformat", "existing volumes vda1|"),
        ("mount /dev/vda1 / --reformat", "existing volumes /dev/vda1|"),
        ("clearpart --none", "has no command that erases a disk"),
        ("%pre\nwipefs -a /dev/vda\n%end", "scripts and included files may erase more"),
    ],
)
def test_admin_is_told_what_is_erased(storage, sentence):
    assert sentence in "|".join(validate(f"text\n{storage}\n", ISO).erases) + "|"


@pytest.mark.parametrize("ending", ["reboot --eject", "poweroff\nreboot", ""])
def test_unattended_kickstart_must_not_restart(ending):
    text = OWN_KICKSTART.replace("reboot", ending)
    assert "write poweroff" in only_problem(text, replace(ISO, is_unattended=True)).hint


def test_unattended_kickstart_must_stop_after_its_last_include():
    text = OWN_KICKSTART.replace("reboot", "poweroff\n%include https://example.org/a")
    unattended = replace(ISO, is_unattended=True)
    assert "poweroff as the file's last line" in only_problem(text, unattended).hint
    validate(f"{text}poweroff\n", unattended)


@pytest.mark.parametrize(
    ("arguments", "console"),
    [
        ("console=tty0 console=ttyS1,115200n8", "ttyS1,115200n8"),
        ("console=ttyS0 console=tty0", None),
    ],
)
def test_installer_uses_the_serial_console_of_the_installed_system(arguments, console):
    assert validate(f"{OWN_KICKSTART}bootloader --append='{arguments}'\n").serial_console == console
