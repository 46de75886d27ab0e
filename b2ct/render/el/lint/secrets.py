"""Lint rules for secrets: only strong password hashes, and no secret in a script."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence

from b2ct.render.el.parse import ParsedKickstart
from b2ct.render.fragments import Findings

_WEAK_HASH = re.compile(r"(?:\$1\$|\$2[aby]?\$|[A-Za-z0-9./]{13}$)")
_STRONG_HASH = re.compile(r"\$(?:5|6|y)\$\S+|grub\.pbkdf2\.\S+")
_MAKE_HASH = "with the hash from openssl passwd -6"
#: The working form of each command that accepts a password hash.
_HASH_HINTS = {
    "rootpw": f"write rootpw --iscrypted HASH, {_MAKE_HASH}; or only rootpw --lock",
    "user": f"write --iscrypted --password=HASH, {_MAKE_HASH}",
    "sshpw": f"write --iscrypted HASH, {_MAKE_HASH}; or --sshkey with a public key",
    "bootloader": "write --iscrypted --password=HASH, with the hash from grub2-mkpasswd-pbkdf2",
}
_PASSPHRASE = (
    "a disk's passphrase",
    "keep --encrypted and remove the passphrase: the installer then asks for it",
)
_LATER = "remove it, and set this up after the installation"
#: Options whose value cannot be hashed, with a name for the value and the remedy.
_SECRET_OPTIONS = {
    **{
        command: {"--passphrase": _PASSPHRASE}
        for command in ("autopart", "part", "partition", "logvol", "raid")
    },
    "network": dict.fromkeys(("--wpakey", "--wepkey"), ("a wireless key", _LATER)),
    "iscsi": dict.fromkeys(("--password", "--reverse-password"), ("a CHAP password", _LATER)),
    "vnc": {"--password": ("the VNC password", "write text in place of this line")},
    "rhsm": {"--activation-key": ("an activation key", _LATER)},
    "realm": {"--one-time-password": ("a one-time password", _LATER)},
}
_PIPE_INTO = r"\|\s*(?:sudo +|chroot +\S+ +)?(?:\S*/)?"
_CHPASSWD = r"chpasswd\b(?![^;&|#]*\s(?:-e|--encrypted)\b)"
#: A password that the server draws for itself is not on the medium.
_RANDOM = r"(?:openssl rand|/dev/u?random|pwgen|uuidgen)"
_PASSWORD_INPUT = re.compile(rf"{_PIPE_INTO}(?:{_CHPASSWD}|passwd\b.*--stdin)|\b{_CHPASSWD}.*<<")
_SCRIPT_SECRET = re.compile(r"useradd\b[^;&|]*\s-p\s+[^$\s'\"]|-----BEGIN [A-Z ]*PRIVATE KEY-----")
_SCRIPT_FINDING = (
    "a script holds a password or a private key in plaintext",
    "use a hash in rootpw or user, and copy private keys after the installation",
)
_URL_PASSWORD = re.compile(r"(?:://|proxy[= ])[^/\s:]*:[^/\s$][^/\s]*@")
#: A literal, as opposed to a variable, a hash, a file, a pattern, or a switch such as ``yes``.
_LITERAL = (
    r"""['"]?(?!(?:yes|no|true|false|[01])\b|[!*]+(?:[\s'"$)]|$)|\.\*|grub\.pbkdf2)"""
    r"""[^\s'"$`/<(}-]"""
)
_ECHO_LITERAL = rf"\b(?:echo|printf)(?: +-\w+)* +{_LITERAL}(?:[^|$]|\$(?![\w({{]))*"
_PROMPTING_PROGRAM = r"(?:passwd|kinit|realm join|adcli join|cryptsetup|clevis luks bind)\b"
#: How scripts pass secrets: in a variable, in an option, or on a program's standard input.
_LITERAL_SECRET = re.compile(
    rf"(?:password|passwd|passphrase|[_\s]pass|^pass|secret|token|activation-?key)={_LITERAL}"
    rf"|\s--(?:password|passphrase|token|activation-?key) +{_LITERAL}"
    rf"|\bcurl\b.*\s(?:-u|--user)[ =]?[^\s:]+:{_LITERAL}"
    rf"|(?:\bsshpass +-p *|\bipa-client-install\b.*\s-w +|\bnet ads\b.*%|authtok *= *){_LITERAL}"
    rf"|\bopenssl passwd(?: +-salt +\S+| +-(?!salt |in )\S+)* +(?![|>;&]){_LITERAL}"
    rf"|\bAuthorization: *(?:Bearer|Basic|token) +{_LITERAL}"
    rf"|{_ECHO_LITERAL}{_PIPE_INTO}{_PROMPTING_PROGRAM}"
    rf"|\b{_PROMPTING_PROGRAM}.*<<< *{_LITERAL}"
    r"|(?:^|['\"#]|\becho )\s*"
    rf"rootpw(?: +--(?:plaintext|lock|allow-ssh))* +{_LITERAL}\S*(?:\s*$|\s+[>#]|\s+--plain)",
    re.IGNORECASE,
)


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield a finding for each password or key that could be read from the installer media."""
    for command in parsed.commands:
        if command.name in _HASH_HINTS or command.name in _SECRET_OPTIONS:
            for message, hint in command_problems(_words(command.text)):
                yield command.number, message, hint
    for section in parsed.sections:
        if section.name == "%packages":
            continue
        for offset, line in enumerate(section.body, 1):
            has_keyword = "passw" in line or "useradd" in line or "PRIVATE" in line
            if has_keyword and _has_script_secret(line):
                yield (section.number + offset, *_SCRIPT_FINDING)


def command_problems(words: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield (message, hint) for each secret in the words of a kickstart command."""
    name = words[0]
    if name in _HASH_HINTS and (message := _password_problem(words)):
        yield message, _HASH_HINTS[name]
    for option, (secret, hint) in _SECRET_OPTIONS.get(name, {}).items():
        if _values(words, option):
            yield f"{secret} stands here in plaintext", hint


def line_problem(line: str) -> tuple[str, str] | None:
    """Return (message, hint) if any line, even a comment, shows a secret in a well-known form."""
    if _URL_PASSWORD.search(line):
        hint = "remove USER:PASSWORD@, and let the server admit the installer by its address"
        return "a URL holds a password in plaintext", hint
    if _has_script_secret(line):
        return _SCRIPT_FINDING
    if _LITERAL_SECRET.search(line):
        return "this line holds a password or a token in plaintext", _LATER
    return None


def _has_script_secret(line: str) -> bool:
    """Return whether a line has a key, or a command that sets a password that is not random."""
    variables = re.findall(rf"\b(\w+)=\"?(?:\$\(|`)(?:'[^']*'|[^;&#'])*(?:'[^']*)?{_RANDOM}", line)
    random = "|".join([_RANDOM, *(rf"\$\{{?{name}\b" for name in variables)])
    return bool(_SCRIPT_SECRET.search(line)) or any(
        not re.search(random, source) for source in _password_sources(line)
    )


def _password_sources(line: str) -> Iterator[str]:
    """Yield what each command of a line feeds to a program that sets a password."""
    for command in re.split(r";|&&|\|\||&\s|\s#", line):
        if match := _PASSWORD_INPUT.search(command):
            is_piped = match[0].startswith("|")
            yield command[: match.start()] if is_piped else command[match.end() :]


def _words(line: str) -> list[str]:
    """Split a command as pykickstart does, which itself reports an unclosed quote."""
    try:
        return shlex.split(line, comments=True)
    except ValueError:
        return line.split()


def _is_option(word: str, option: str) -> bool:
    """Return whether a word names an option; pykickstart accepts abbreviations."""
    name = word.partition("=")[0]
    return len(name) > len("--") and option.startswith(name)


def _values(words: Sequence[str], option: str) -> list[str]:
    """Return each value that a command gives for an option, unless it is empty."""
    values = (
        word.partition("=")[2] if "=" in word else next_word
        for word, next_word in zip(words, [*words[1:], ""], strict=True)
        if _is_option(word, option)
    )
    return list(filter(None, values))


def _password_problem(words: Sequence[str]) -> str | None:
    """Return what is wrong with the password of a command that accepts a hash, or None."""
    name = words[0]
    if name in {"user", "bootloader"}:
        passwords = _values(words, "--password")
    elif any(_is_option(word, "--sshkey") for word in words):
        return None
    else:
        usernames = _values(words, "--username")
        passwords = [word for word in words[1:] if not word.startswith("--")]
        if usernames and not any("=" in word for word in words if _is_option(word, "--username")):
            passwords.remove(usernames[0])
    owner = next(iter(_values(words, "--name") + _values(words, "--username")), "root")
    subject = "the boot loader's password" if name == "bootloader" else f"the password of {owner}"
    is_hashed = any(_is_option(word, "--iscrypted") for word in words)
    # In /etc/shadow, ! and * mark a locked account.
    for password in filter(None, (password.lstrip("!*") for password in passwords)):
        if not is_hashed:
            return f"{subject} stands here in plaintext"
        if _WEAK_HASH.match(password):
            return f"the hash of {subject} is of a weak kind"
        if not _STRONG_HASH.fullmatch(password):
            return f"{subject} is marked as a hash, but is not one"
    return None
