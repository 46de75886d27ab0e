"""A linter for preseeds, which checks what debconf does not.

A valid preseed may still erase the wrong disk, reveal a password or install unsigned packages. The
rules work for any preseed, not only for those of b2ct.
"""

from __future__ import annotations

import re

from b2ct.errors import Problem
from b2ct.render.debian.parse import Answer, ParsedPreseed, parse
from b2ct.render.debian.view import ANSWERS
from b2ct.render.fragments import Findings, placeholders
from b2ct.render.quoting import shell_unquote

#: Questions whose answers let partman write to a disk, or GRUB to its first sectors.
_DISK_WRITING_QUESTION = re.compile(
    r"partman(?:-[a-z]+)*/(?!early_command$)\S+|grub-installer/bootdev"
)
_KERNEL_DISK_NAME = re.compile(r"/dev/(?:[shv]d[a-z]+|xvd[a-z]+|nvme\d+n\d+|mmcblk\d+)\b")
_USB_DISK = re.compile(r"by-id/usb-|by-path/\S*usb", re.IGNORECASE)
_SAMPLE_DISK = "/dev/sda"  #: the sample value of @{disk} for validation
_STOPS_ON_FAILURE = re.compile(r"\|\|\s*(?:\{\s*)?(?:reboot|poweroff|exit)\b")
_PLAIN_PASSWORD_QUESTION = re.compile(
    r"passwd/(?:root|user)-password(?:-again)?|network-console/password(?:-again)?"
)
_STRONG_HASH = re.compile(r"\$(?:5|6|y)\$\S+")
_SCRIPT_SECRET = re.compile(
    r"\|\s*(?:chpasswd|passwd\b.*--stdin)(?!.*--encrypted)|\bchpasswd\b(?!.*(?:--encrypted|-e\b))"
    r"|useradd\b.*\s(?:-p|--password)[\s=]+[^$\s'\"]|-----BEGIN [A-Z ]*PRIVATE KEY-----"
)
_DISABLED_VERIFICATION = re.compile(
    r"(?P<trust>\[trusted=yes\]|^\s*'?Trusted:\s*yes|--allow-unauthenticated"
    r"|--no-check-gpg\b|AllowInsecureRepositories)"
    r"|(?P<tls>\bcurl\b[^|;]*\s(?:-k|--insecure)\b|\bwget\b[^|;]*--no-check-certificate"
    r"|Verify-Peer\s+\"?false)",
    re.IGNORECASE,
)
_URIS = re.compile(r"^\s*'?URIs:\s*(\S+?)'?\s*\\?$")
_INSECURE_QUESTIONS = (
    "debian-installer/allow_unauthenticated",
    "debian-installer/allow_unauthenticated_ssl",
)
_NODE_NICS_LINE = re.compile(r"^ +NODE_CARDS=(.*)$")
_JINJA_MARKER = re.compile(r"\{\{|\{%[-+ ]|[-+ ]%\}")
_PACKAGE_NAME = re.compile(r"[a-z0-9][a-z0-9+.-]+(?::[a-z0-9]+)?")
#: Tasks of tasksel that are useful on a server (tasksel 3.7x of both releases).
_TASKS = frozenset({"standard", "ssh-server", "web-server", "laptop", "desktop"})


def problems(path: str, text: str) -> tuple[Problem, ...]:
    """Return all of a preseed's syntax errors, followed by its semantic problems."""
    parsed = parse(path, text, ANSWERS)
    all_problems = list(parsed.problems)
    for rule in (
        _check_disks,
        _check_commands,
        _check_secrets,
        _check_sources,
        _check_nics,
        _check_packages,
        _check_sshd,
    ):
        all_problems += [Problem(path, *finding) for finding in rule(parsed)]
    all_problems += [
        Problem(
            path,
            line_number,
            "a marker of the template is left in the text",
            "report it: b2ct wrote this",
        )
        for line_number, line in enumerate(text.split("\n"), 1)
        if _JINJA_MARKER.search(line)
    ]
    return tuple(dict.fromkeys(all_problems))


def _check_disks(parsed: ParsedPreseed) -> Findings:
    """Yield a finding for each answer that could erase an unchecked or wrong disk.

    Answers that write to a disk must be ``guarded``: set by the preseed's script after it has
    checked the disk. The script must call ``guard_disk`` for that check, and ``last_screen`` for
    consent.
    """
    for answer in parsed.answers:
        if not _DISK_WRITING_QUESTION.fullmatch(answer.question):
            continue
        if not answer.guarded:
            yield (
                answer.number,
                f"{answer.question} lets the installer write to a disk that no script has checked",
                f"let the script set it ({ANSWERS}), after it has checked the disk and its content",
            )
        for device in _KERNEL_DISK_NAME.findall(answer.value):
            is_placeholder = (
                answer.guarded and device == _SAMPLE_DISK and _is_disk_placeholder(parsed, answer)
            )
            if not is_placeholder:
                yield (
                    answer.number,
                    f"{answer.question} names {device}, which may be another disk next time",
                    "let the script choose the disk by its serial number, by-id or by-path",
                )
        if _USB_DISK.search(answer.value):
            yield (
                answer.number,
                f"{answer.question} can match the USB key itself",
                "name a disk that is not on USB",
            )
    if any(answer.question == "partman/confirm" for answer in parsed.answers):
        commands = [line.text.strip() for line in parsed.script]
        for guard in ("guard_disk", "last_screen"):
            if not any(line == guard or line.startswith(f"{guard} ") for line in commands):
                yield (
                    0,
                    f"partitioning is confirmed, but nothing calls {guard}",
                    "check the disk and ask for consent before anything is erased",
                )


def _is_disk_placeholder(parsed: ParsedPreseed, answer: Answer) -> bool:
    """Return whether an answer's script line uses ``@{disk}`` and no literal device name.

    The answer's value cannot show this, because parsing has replaced the placeholder with a sample
    device.
    """
    line = next(line for line in parsed.script if line.number == answer.number)
    return "@{disk}" in line.text and not _KERNEL_DISK_NAME.search(line.text)


def _check_commands(parsed: ParsedPreseed) -> Findings:
    """Yield a finding for each safety step that the preseed's commands lack.

    A failed early command must stop the installation. Erasing a disk needs a partman/early_command
    that chooses it. The script must check (``check-scrub``) that no copy of the preseed stays on
    the disk.
    """
    for question in ("preseed/early_command", "partman/early_command"):
        answer = parsed.static_answer(question)
        if answer is not None and not _STOPS_ON_FAILURE.search(answer.value):
            yield (
                answer.number,
                f"the installation continues when {question} fails",
                "end it with: || { reboot; sleep 600; }",
            )
    erases_disk = any(answer.question == "partman/confirm" for answer in parsed.answers)
    if erases_disk and parsed.static_answer("partman/early_command") is None:
        yield 0, "nothing chooses the disk", "set partman/early_command"
    if parsed.script and not any("check-scrub" in line.text for line in parsed.script):
        yield (
            0,
            "nothing checks that no copy of the preseed is left on the disk",
            "remove the installer's copies at the end, and check it",
        )


def _check_secrets(parsed: ParsedPreseed) -> Findings:
    """Yield a finding for each plaintext password or private key, and each hash in an answer."""
    hint = "store a sha512-crypt hash ($6$…), or lock the account with *"
    for answer in parsed.answers:
        if _PLAIN_PASSWORD_QUESTION.fullmatch(answer.question) and answer.value:
            yield answer.number, f"{answer.question}: a password stands here in plaintext", hint
        elif answer.question.endswith("-password-crypted") and answer.value not in {"*", "!"}:
            kind = "a weak one" if answer.value.startswith("$") else "plain text"
            if not _STRONG_HASH.fullmatch(answer.value):
                message = f"{answer.question} is not a strong password hash but {kind}"
                yield answer.number, message, hint
            else:
                yield (
                    answer.number,
                    f"{answer.question}: the installer saves its answers, this hash too",
                    "lock the account here, and let the script set the hash (chpasswd --encrypted)",
                )
    for line in parsed.script:
        if _SCRIPT_SECRET.search(line.text):
            yield (
                line.number,
                "a script holds a password or a private key in plaintext",
                "use hashes, and copy private keys after the installation",
            )


def _check_sources(parsed: ParsedPreseed) -> Findings:
    """Yield a finding for each package source that is unencrypted or unverified.

    This covers the debconf answers and the script. In the deb822 sources that the script writes,
    each ``URIs:`` line needs a ``Signed-By:`` before the next one.
    """
    for question in _INSECURE_QUESTIONS:
        answer = parsed.static_answer(question)
        if answer is not None and answer.value == "true":
            yield answer.number, f"{question} switches a security check off", "leave it out"
    mirror = parsed.static_answer("mirror/http/hostname")
    mirror_url = f"http://{mirror.value}/" if mirror else None
    for answer in parsed.answers:
        if re.fullmatch(r"apt-setup/local\d+/repository", answer.question):
            yield from _check_repository_url(
                answer.number, answer.value.removeprefix("deb "), mirror_url
            )
            if "trusted=yes" in answer.value:
                yield answer.number, "packages of this repository are not verified", "give its key"
        if answer.question == "apt-setup/services-select" and answer.value:
            yield (
                answer.number,
                "the installer's own services are added without encryption",
                "leave it empty; name them in apt-setup/local0/repository with https://",
            )
    source_is_signed = True
    source_line = 0
    for line in parsed.script:
        if match := _DISABLED_VERIFICATION.search(line.text):
            checked_item = "signatures" if match["trust"] else "certificates"
            yield line.number, f"a script switches the check of {checked_item} off", "leave it on"
        if match := _URIS.match(line.text):
            if not source_is_signed:
                yield source_line, "a package source names no key", "add Signed-By:"
            source_is_signed = False
            source_line = line.number
            yield from _check_repository_url(line.number, match[1], mirror_url)
        source_is_signed = source_is_signed or "Signed-By:" in line.text
    if not source_is_signed:
        yield source_line, "a package source names no key", "add Signed-By:"


def _check_repository_url(line_number: int, url: str, mirror_url: str | None) -> Findings:
    """Yield a finding if a repository other than the site's mirror uses plain HTTP."""
    # The site's mirror may use http://, because apt checks its signatures.
    if url.startswith("http://") and not (mirror_url and f"{url}/".startswith(mirror_url)):
        yield line_number, "a repository is reached without encryption", "use https://"


def _check_nics(parsed: ParsedPreseed) -> Findings:
    """Yield a finding for each placeholder that names a NIC which the node does not have."""
    node_nics: set[str] = set()
    for line in parsed.script:
        if match := _NODE_NICS_LINE.match(line.text):
            for nic_entry in shell_unquote(match[1]).split():
                nic_name, _, _ = nic_entry.partition("=")
                node_nics.add(nic_name)
    for line in parsed.script:
        if "@{" not in line.text or line.text.lstrip().startswith("#"):
            continue
        for kind, name in placeholders(line.text):
            if kind in {"nic", "mac"} and name and name not in node_nics:
                yield (
                    line.number,
                    f"NIC {name} is not among those of the node",
                    "name it in nics: or macs: of the node",
                )


def _check_packages(parsed: ParsedPreseed) -> Findings:
    """Yield a finding for each invalid package name and each unknown tasksel task."""
    for answer in parsed.answers:
        if answer.question == "pkgsel/include":
            for name in re.split(r"[\s,]+", answer.value):
                if name and not _PACKAGE_NAME.fullmatch(name):
                    yield (
                        answer.number,
                        f"{name!r} is not a valid name of a Debian package",
                        "correct it",
                    )
        if answer.question == "tasksel/first":
            for name in (part.strip() for part in answer.value.split(",")):
                if name and name not in _TASKS:
                    task_list = ", ".join(sorted(_TASKS))
                    yield answer.number, f"task {name!r} is unknown", f"known tasks: {task_list}"


def _check_sshd(parsed: ParsedPreseed) -> Findings:
    """Yield a finding if sshd is installed without disabling password logins."""
    installs_sshd = any(
        "openssh-server" in answer.value.split()
        for answer in parsed.answers
        if answer.question == "pkgsel/include"
    )
    if installs_sshd and not any(
        "PasswordAuthentication no" in line.text for line in parsed.script
    ):
        yield 0, "sshd would accept passwords", "write PasswordAuthentication no for sshd"
