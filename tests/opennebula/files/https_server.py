#!/usr/bin/python3
"""Serve FOLDER/repo over HTTPS on port 443, using the certificate FOLDER/server.pem.

Usage: https_server.py FOLDER
"""
# ruff: noqa: PTH103, PTH114, PTH211

import functools
import http.server
import os
import ssl
import sys

FOLDER = sys.argv[1]
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.minimum_version = ssl.TLSVersion.TLSv1_2
context.load_cert_chain(FOLDER + "/server.pem")
os.makedirs(FOLDER + "/public", exist_ok=True)
if not os.path.islink(FOLDER + "/public/repo"):
    os.symlink("../repo", FOLDER + "/public/repo")
# With HTTP/1.0, Python closes the connection without a TLS close_notify, which apt 3 rejects.
http.server.SimpleHTTPRequestHandler.protocol_version = "HTTP/1.1"
handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=FOLDER + "/public")
server = http.server.ThreadingHTTPServer(("", 443), handler)
server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
