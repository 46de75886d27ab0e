"""Receive files for oned to import, and send the content of its images.

This program runs on the front-end, as the owner of oned's login file. While it runs, no second one
with the same name does. When its input ends, it removes what it has received.

Requests and answers are lines of JSON. A file is a series of blocks, each after a line with its
length; a negative length stands for so many zeros, and 0 ends the file.
"""

import base64
import hashlib
import json
import os
import pwd
import re
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO

#: What comes before this line is a password that sudo has not asked for.
BEGIN = b"b2ct-begin\n"
_BLOCK = 1 << 20


def send(stream: IO[bytes], value: object, data: bytes = b"") -> None:
    """Write a line, and the data that follows it."""
    stream.write(json.dumps(value).encode() + b"\n")
    stream.write(data)
    stream.flush()


def send_file(stream: IO[bytes], blocks: "Iterable[bytes]") -> None:
    """Write the blocks of a file."""
    for block in blocks:
        if block == bytes(len(block)):
            send(stream, -len(block))
        else:
            send(stream, len(block), block)
    send(stream, 0)


def receive_file(stream: IO[bytes]) -> "Iterator[bytes]":
    """Yield the blocks of a file; raise ValueError if the stream ends before the file does."""
    for length in iter(lambda: int(stream.readline()), 0):
        yield bytes(-length) if length < 0 else stream.read(length)


def _image(source: str, driver: str, number: str, description: str) -> "Iterator[bytes]":
    if not driver or os.path.isfile(source):  # noqa: PTH113 - pathlib raises if a folder is closed
        with Path(source).open("rb") as file:
            yield from iter(lambda: file.read(_BLOCK), b"")
        return
    # In Ceph, in LVM or on another host: fetch it as OpenNebula does for a marketplace.
    answer = subprocess.check_output(
        [f"{driver}/export", number], input=base64.b64encode(description.encode())
    )
    values = dict(re.findall(r"<(\w+)><!\[CDATA\[(.*?)\]\]>", answer.decode()))
    argv = [f"{driver}/../downloader.sh", "--nodecomp", values["IMPORT_SOURCE"], "-"]
    with subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as process:
        output = process.stdout
        assert output is not None
        digest = hashlib.md5()  # noqa: S324 - the drivers offer no other
        for block in iter(lambda: output.read(_BLOCK), b""):
            digest.update(block)
            yield block
    # The downloader's exit code does not tell whether its source has failed.
    if digest.hexdigest() != values["MD5"]:
        raise OSError(f"OpenNebula's downloader.sh has not delivered all of image {number}")


def _serve(auth_file: str, place: str, name: str) -> None:
    """Answer whether this is the only run of that name, and then the requests."""
    requests = sys.stdin.buffer
    answers = sys.stdout.buffer
    while requests.readline() not in {BEGIN, b""}:
        pass
    owner = pwd.getpwuid(Path(auth_file).stat().st_uid)
    os.chdir("/")
    if owner.pw_uid != os.getuid():
        os.initgroups(owner.pw_name, owner.pw_gid)
        os.setgid(owner.pw_gid)
        os.setuid(owner.pw_uid)
        os.environ.update(HOME=owner.pw_dir, USER=owner.pw_name, LOGNAME=owner.pw_name)
    with socket.socket(socket.AF_UNIX) as lock:
        try:
            # An abstract name is a lock without a file. Nothing listens on it.
            lock.bind("\0b2ct-" + hashlib.sha256(os.fsencode(auth_file + name)).hexdigest())
        except OSError:
            send(answers, False)
            return
        with tempfile.TemporaryDirectory(prefix="b2ct-image.", dir=place) as folder:
            send(answers, True)
            for verb, *words in map(json.loads, requests):
                if verb == "get":
                    send_file(answers, _image(*words))
                    continue
                with Path(folder, "disk").open("wb") as file:
                    file.writelines(receive_file(requests))
                send(answers, f"{folder}/disk")


def _explain(_: object, error: BaseException, __: object) -> None:
    """Write an error as one line, with the output of a driver that has failed."""
    output = getattr(error, "output", b"").decode(errors="replace")
    print(error, *output.split(), file=sys.stderr)


def main() -> None:
    """Serve requests, and report an error as one line."""
    sys.excepthook = _explain
    _serve(*sys.argv[1:])
