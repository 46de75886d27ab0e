"""Ask a port for one TLS version. Arguments: the version in hexadecimal, the host, the port.

The ClientHello is built here, so that the node's OpenSSL policy does not decide what is offered.
"""

import os
import socket
import struct
import sys

_HANDSHAKE_RECORD = 22
_CLIENT_HELLO = 1
_SERVER_HELLO = 2
_TLS_1_0 = 0x0301
_CIPHER_SUITES = bytes.fromhex("c02bc02fc00ac014c009c0130035002f000a003dc030c02c")
#: The record header, the handshake header and the version of a ServerHello.
_REPLY_START = struct.Struct("!B4xB3xH")


def _with_length(data: bytes) -> bytes:
    """Return the data with TLS's two-byte length prefix."""
    return struct.pack("!H", len(data)) + data


def _extension(extension_type: int, data: bytes) -> bytes:
    return struct.pack("!H", extension_type) + _with_length(data)


def _client_hello(version: int) -> bytes:
    """Return a record with a ClientHello that offers this version."""
    server_name = _extension(0, _with_length(b"\0" + _with_length(b"localhost")))
    groups = _extension(10, bytes.fromhex("0006001d00170018"))
    point_formats = _extension(11, bytes.fromhex("0100"))
    signature_algorithms = _extension(13, bytes.fromhex("000e0403050306030401050106010201"))
    body = struct.pack("!H", version) + os.urandom(32)
    body += b"\0"  # no session ID
    body += _with_length(_CIPHER_SUITES)
    body += b"\1\0"  # no compression
    body += _with_length(server_name + groups + point_formats + signature_algorithms)
    handshake = bytes([_CLIENT_HELLO]) + len(body).to_bytes(3, "big") + body
    return struct.pack("!BH", _HANDSHAKE_RECORD, min(version, _TLS_1_0)) + _with_length(handshake)


def _is_accepted(reply: bytes, version: int) -> bool:
    """Return whether the reply starts a ServerHello with the offered TLS version."""
    if len(reply) < _REPLY_START.size:
        return False
    return _REPLY_START.unpack(reply) == (_HANDSHAKE_RECORD, _SERVER_HELLO, version)


def main() -> None:
    """Offer one TLS version to the server, and print ``accepted`` or ``refused``."""
    version = int(sys.argv[1], 16)
    host = sys.argv[2]
    port = int(sys.argv[3])
    with socket.create_connection((host, port), timeout=10) as connection:
        connection.sendall(_client_hello(version))
        try:
            reply = connection.recv(_REPLY_START.size)
        except ConnectionResetError:
            reply = b""
    print("accepted" if _is_accepted(reply, version) else "refused")
