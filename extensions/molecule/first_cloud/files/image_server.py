#!/usr/bin/python3
"""Serve the current folder, and append each requested path to the file requests.

Usage: image_server ADDRESS PORT [CERTIFICATE]

A path that ends in ?to=URL is redirected to that URL.
"""

import http.server
import ssl
import sys
from pathlib import Path


class Handler(http.server.SimpleHTTPRequestHandler):
    def send_head(self):
        with Path("requests").open("a") as log:
            log.write(f"{self.path}\n")
        target = self.path.partition("?to=")[2]
        if not target:
            return super().send_head()
        self.send_response(302)
        self.send_header("Location", target)
        self.end_headers()
        return None


address, port, *certificate = sys.argv[1:]
server = http.server.ThreadingHTTPServer((address, int(port)), Handler)
if certificate:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*certificate)
    server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
