#!/usr/bin/python3
"""Mock an OpenNebula web service: the routes, logins and responses of one release line.

Usage: service.py NAME CONFIGURATION [VERSION HOME]

Sources, at the tag of each line: src/onegate/onegate-server.rb, src/flow/oneflow-server.rb,
src/fireedge/src/server, src/sunstone/sunstone-server.rb, share/install_gems/*/Gemfile.lock.
"""
# ruff: noqa: PTH110, PTH123, SIM115, UP031

import base64
import hashlib
import http.server
import ipaddress
import json
import os
import re
import secrets
import subprocess
import sys
import time
import xmlrpc.client
from urllib.parse import parse_qs, quote, urlsplit
from xml.etree import ElementTree

NAME, CONFIG_FILE = sys.argv[1:3]
VERSION, HOME = sys.argv[3:] or ("@VERSION@", "/var/lib/one")
CONFIG_TEXT = open(CONFIG_FILE).read()
#: These releases bundle Sinatra 4.1 or later, and leave its host authorization on.
CHECKS_HOST = VERSION in ("7.0", "7.2") and NAME in ("OneFlow", "OneGate")
SESSION_IS_COOKIE = VERSION not in ("6.10", "7.0")
BUNDLE = "/fireedge/client/bundle.sunstone.js"
#: The credentials of each session, by session key.
SESSIONS = {}
ZONE_ENDPOINT = []
# Take the real service's process name, so that a search for the port's owner finds that name.
with open("/proc/self/comm", "w") as comm:
    comm.write("node" if NAME == "FireEdge" else "ruby")


def config_value(key, indent=""):
    """Return a value from the configuration file, whose keys may be Ruby symbols or plain."""
    match = re.search(r"(?m)^%s:?%s:[ \t]*'?\"?([^'\"\s]+)" % (indent, key), CONFIG_TEXT)
    return match and match[1]


def call_oned(method, login, *arguments):
    """Call oned, and return the root element of its response, or None if the call failed."""
    server = xmlrpc.client.ServerProxy(
        ZONE_ENDPOINT[0] if ZONE_ENDPOINT else config_value("one_xmlrpc")
    )
    response = getattr(server, method)(login, *arguments)
    return ElementTree.fromstring(response[1]) if response[0] else None


def serveradmin_hash():
    """Return the SHA-256 of serveradmin's password, as this service has it on disk."""
    name = NAME.lower() if NAME.startswith("One") else "sunstone"
    password = open("%s/.one/%s_auth" % (HOME, name)).read().strip().partition(":")[2]
    return hashlib.sha256(password.encode()).hexdigest()


def serveradmin_token(name, password_hash=None):
    """Return the credentials with which serveradmin acts on behalf of the named user.

    The token holds both names and an expiry time 30 minutes ahead. It is encrypted with a key taken
    from serveradmin's password hash.
    """
    password_hash = password_hash or serveradmin_hash()
    claim = "serveradmin:%s:" % name
    argv = ["openssl", "enc", "-aes-256-cbc", "-a", "-A", "-K", password_hash[:32].encode().hex()]
    argv += ["-iv", password_hash[:16].encode().hex()]
    return claim + subprocess.check_output(
        argv, input="%s%d" % (claim, time.time() + 1800), text=True
    )


def authenticate(login):
    """Check a user's credentials; return a token to act as that user, or None if refused."""
    user = call_oned("one.user.info", login, -1, False)
    if user is None:
        return None
    serveradmin = call_oned("one.user.info", serveradmin_token("serveradmin"), -1, False)
    if serveradmin is None:
        raise OSError("oned refuses serveradmin")
    if NAME != "FireEdge":
        return serveradmin_token(user.findtext("NAME"))
    # FireEdge takes the encryption key from oned, and from now on uses the zone's endpoint.
    ZONE_ENDPOINT[:] = ZONE_ENDPOINT or [
        call_oned("one.zonepool.info", login).findtext("ZONE/TEMPLATE/ENDPOINT")
    ]
    return serveradmin_token(user.findtext("NAME"), serveradmin.findtext("PASSWORD"))


def hosts(login):
    """Return the host pool as converted from XML to JSON: a single host is not a list."""
    pool = call_oned("one.hostpool.info", login)
    if pool is None:
        raise OSError("oned refuses the token")
    entries = [{key: host.findtext(key) for key in ("ID", "NAME", "STATE")} for host in pool]
    return {"HOST_POOL": {"HOST": entries[0] if len(entries) == 1 else entries} if entries else {}}


def is_permitted_host(host_header):
    """Apply Sinatra's default host check: localhost, .localhost, .test or an IP address."""
    host = re.sub(r":\d+$", "", host_header).lower()
    try:
        return bool(ipaddress.ip_address(host.strip("[]")))
    except ValueError:
        return host == "localhost" or host.endswith((".localhost", ".test"))


def new_session(login):
    """Store the credentials under a new session key, and return the key."""
    key = secrets.token_hex(16)
    SESSIONS[key] = login
    return key


class Handler(http.server.BaseHTTPRequestHandler):
    """Has a method for each service, which returns status, body and any extra headers."""

    def answer(self):
        """Dispatch the request to the method of the mocked service, and send its response."""
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.route = (self.command.replace("HEAD", "GET"), urlsplit(self.path).path)
        host_headers = [self.headers.get(key) for key in ("Host", "X-Forwarded-Host")]
        try:
            if CHECKS_HOST and not all(is_permitted_host(name) for name in host_headers if name):
                status, body, *extra_headers = 403, "Host not permitted"
            else:
                status, body, *extra_headers = getattr(self, NAME.lower())()
        except OSError:
            status, body, *extra_headers = 500, ""
        content_type = "text/html" if isinstance(body, str) else "application/json"
        data = (body if isinstance(body, str) else json.dumps(body)).encode()
        self.send_response(status)
        for key, value in {
            "Content-Type": content_type,
            "Content-Length": len(data),
            **dict(extra_headers),
        }.items():
            self.send_header(key, str(value))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(data)

    do_GET = do_HEAD = do_POST = do_PUT = answer  # noqa: N815

    def basic_credentials(self):
        """Return ``user:password`` from the HTTP Basic header, or None if there is none."""
        scheme, _, encoded = self.headers.get("Authorization", "").partition(" ")
        return base64.b64decode(encoded).decode() if scheme == "Basic" else None

    def session_credentials(self, header):
        """Return the credentials of the session whose key is in ``header``, or "" if none."""
        return next((SESSIONS[key] for key in SESSIONS if key in self.headers.get(header, "")), "")

    def onegate(self):
        """Answer as OneGate: authenticate a VM by its token, and serve its details."""
        if self.route not in (("GET", "/vm"), ("PUT", "/vm"), ("GET", "/service")):
            return 404, "<h1>Not Found</h1>"
        # The real OneGate decrypts the token; the mock compares it with oned's file.
        vm_id = self.headers.get("X-ONEGATE-VMID", "")
        token_file = "%s/vms/%s/token.txt" % (HOME, vm_id)
        token = (
            open(token_file).read().strip()
            if vm_id.isdigit() and os.path.exists(token_file)
            else ""
        )
        if not token or token != self.headers.get("X-ONEGATE-TOKEN"):
            return 401, "Not authorized"
        if self.route[1] == "/service":
            return 400, "Empty or invalid SERVICE_ID"
        vm = call_oned("one.vm.info", serveradmin_token("serveradmin"), int(vm_id), False)
        if vm is None:
            return 401, "Not authorized"
        if self.command == "PUT":
            return 200, ""
        return 200, {"VM": {key: vm.findtext(key) for key in ("NAME", "ID", "STATE")}}

    def oneflow(self):
        """Answer as OneFlow: check the credentials, and list an empty pool of services."""
        if self.basic_credentials() is None:
            return 401, "A username and password must be provided"
        if not authenticate(self.basic_credentials()):
            return 401, "Invalid credentials"
        if self.route != ("GET", "/service"):
            return 404, "<h1>Not Found</h1>"
        return 200, {"DOCUMENT_POOL": {}}

    def fireedge(self):
        """Answer as FireEdge: login, a few API routes, and the pages of Sunstone."""
        method, path = self.route
        refused = 401, {"id": 401, "message": "Unauthorized"}
        if (method, path.rstrip("/")) == ("POST", "/fireedge/api/auth"):
            form = json.loads(self.body or "{}")
            login = authenticate("%s:%s" % (form.get("user"), form.get("token")))
            if not login:
                return refused
            token = {"token": new_session(login)}
            if not SESSION_IS_COOKIE:
                return 200, {"id": 200, "message": "OK", "data": {**token, "id": "0"}}
            cookie = "FireedgeToken=%s; Path=/; HttpOnly; SameSite=Lax" % quote(json.dumps(token))
            body = {"id": 200, "message": "OK", "data": {"status": "ok"}}
            return 200, body, ("Set-Cookie", cookie)
        login = self.session_credentials("Cookie" if SESSION_IS_COOKIE else "Authorization")
        if info_route := re.fullmatch(r"/fireedge/api/(vm|acl)/info/?(\d*)", path):
            ids = [int(info_route[2])] if info_route[2] else []
            is_visible = login and call_oned("one.%s.info" % info_route[1], login, *ids) is not None
            return (200, {"id": 200}) if is_visible else (500, {"id": 500}) if login else refused
        # Express routes ignore case. These routes call oned as serveradmin, for any user.
        if re.fullmatch(
            r"(?i)/fireedge/api/(host/flush/[^/]+|vm/[^/]+/(logs|guacamole/\w+))/?", path
        ):
            return (200, {"id": 200, "data": "done as serveradmin"}) if login else refused
        if self.route == ("GET", "/fireedge/api/hostpool/info"):
            return (200, {"id": 200, "message": "OK", "data": hosts(login)}) if login else refused
        if path.startswith("/fireedge/api/") or method != "GET":
            return 404, {"id": 404, "message": "Not Found"}
        if path == BUNDLE:
            return 200, "// a stand-in", ("Content-Type", "application/javascript; charset=UTF-8")
        if path.startswith("/fireedge/sunstone"):
            return 200, "<title>Sunstone by OpenNebula</title><script src='%s'></script>" % BUNDLE
        return 302, "", ("Location", "/fireedge/sunstone")

    def sunstone(self):
        """Answer as the Ruby Sunstone: login, the start page, and the list of hosts."""
        login = self.session_credentials("Cookie")
        if self.route == ("POST", "/login"):
            login = self.basic_credentials() and authenticate(self.basic_credentials())
            if not login:
                return 401, ""
            return 204, "", ("Set-Cookie", "sunstone=%s; path=/" % new_session(login))
        if self.route == ("GET", "/"):
            if not login:
                return 200, "<title>OpenNebula Sunstone Login</title>"
            page = "<script>var csrftoken = 'c5f'; x = {'public_fireedge_endpoint': '%s'}</script>"
            return 200, page % (config_value("public_fireedge_endpoint") or "")
        if not login or parse_qs(urlsplit(self.path).query).get("csrftoken") != ["c5f"]:
            return 401, "csrftoken"
        return (200, hosts(login)) if self.route == ("GET", "/host") else (404, "")

    def log_message(self, *_):
        pass


# The real services cannot start until oned has written their credential files.
if NAME in ("OneFlow", "OneGate") and not os.path.exists("%s/.one/%s_auth" % (HOME, NAME.lower())):
    sys.exit("%s: no account yet: was oned ever started?" % NAME)
if NAME == "OneGate" and VERSION not in ("6.10", "7.0", "7.2"):
    LISTEN_ADDRESS = (config_value("bind", " +"), int(config_value("port", " +")))
else:
    LISTEN_ADDRESS = (config_value("host"), int(config_value("port")))
http.server.ThreadingHTTPServer(LISTEN_ADDRESS, Handler).serve_forever()
