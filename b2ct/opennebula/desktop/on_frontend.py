"""Receive files for oned to import, and send the content of oned's images.

This program runs on the front-end, as the owner of oned's auth file. A lock prevents a second run
with the same transfer name. When stdin ends, the program deletes the files that it received.

Requests and responses are JSON lines. A file is a series of blocks, each preceded by a line with
its length. A negative length stands for that many zero bytes, and 0 ends the file.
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

#: Marks the start of the requests. Any earlier input is a password that sudo did not ask for.
BEGIN = b"b2ct-begin\n"
_BLOCK_BYTES = 1 << 20


def send(stream: IO[bytes], value: object, data: bytes = b"") -> None:
    """Write ``value`` as a JSON line, followed by the raw ``data``."""
    stream.write(json.dumps(value).encode() + b"\n")
    stream.write(data)
    stream.flush()


def send_file(stream: IO[bytes], blocks: "Iterable[bytes]") -> None:
    """Send a file block by block; for an all-zero block, send only its negated length."""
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


def _read_image(
    source: str, driver_folder: str, image_id: str, action_xml: str
) -> "Iterator[bytes]":
    """Yield an image's content, from its file or else through the datastore's export driver.

    With an empty ``driver_folder``, ``source`` is always read as a file. ``action_xml`` is the
    driver's input, which describes the image and its datastore.
    """
    if not driver_folder or os.path.isfile(source):  # noqa: PTH113 - pathlib raises if a folder is closed
        with Path(source).open("rb") as file:
            yield from iter(lambda: file.read(_BLOCK_BYTES), b"")
        return
    # The image is in Ceph, in LVM or on another host: fetch it as a marketplace export does.
    export_output = subprocess.check_output(
        [f"{driver_folder}/export", image_id], input=base64.b64encode(action_xml.encode())
    )
    export_info = dict(re.findall(r"<(\w+)><!\[CDATA\[(.*?)\]\]>", export_output.decode()))
    argv = [f"{driver_folder}/../downloader.sh", "--nodecomp", export_info["IMPORT_SOURCE"], "-"]
    with subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as process:
        output = process.stdout
        assert output is not None
        digest = hashlib.md5()  # noqa: S324 - the drivers offer no other
        for block in iter(lambda: output.read(_BLOCK_BYTES), b""):
            digest.update(block)
            yield block
    # The downloader's exit code does not show whether reading the source failed.
    if digest.hexdigest() != export_info["MD5"]:
        raise OSError(f"OpenNebula's downloader.sh has not delivered all of image {image_id}")


def _serve(auth_file: str, temp_parent: str, transfer_name: str) -> None:
    """Switch to the auth file's owner, take the transfer's lock, and serve requests.

    The first response says whether the lock was free. Then ``get`` sends an image, and any other
    request receives a file and returns its path.
    """
    requests = sys.stdin.buffer
    responses = sys.stdout.buffer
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
            # An abstract socket name is a lock that needs no file. Nothing listens on it.
            lock.bind(
                "\0b2ct-" + hashlib.sha256(os.fsencode(auth_file + transfer_name)).hexdigest()
            )
        except OSError:
            send(responses, False)
            return
        with tempfile.TemporaryDirectory(prefix="b2ct-image.", dir=temp_parent) as folder:
            send(responses, True)
            for verb, *arguments in map(json.loads, requests):
                if verb == "get":
                    send_file(responses, _read_image(*arguments))
                    continue
                with Path(folder, "disk").open("wb") as file:
                    file.writelines(receive_file(requests))
                send(responses, f"{folder}/disk")


def _print_error(_: object, error: BaseException, __: object) -> None:
    """Print an exception on one line, with the output of the driver that failed, if any."""
    output = getattr(error, "output", b"").decode(errors="replace")
    print(error, *output.split(), file=sys.stderr)


def main() -> None:
    """Serve requests, and report an error as one line."""
    sys.excepthook = _print_error
    _serve(*sys.argv[1:])
