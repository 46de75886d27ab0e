#!/usr/bin/python3
"""Stand in for a web service of OpenNebula: its routes, logins and answers for a release line.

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

NAME, FILE = sys.argv[1:3]
VERSION, HOME = sys.argv[3:] or ("@VERSION@", "/var/lib/one")
TEXT = open(FILE).read()
#: These bundle Sinatra 4.1 or later, and do not switch off its host authorization.
CHECKS_HOST = VERSION in ("7.0", "7.2") and NAME in ("OneFlow", "OneGate")
SESSION_IS_COOKIE = VERSION not in ("6.10", "7.0")
BUNDLE = "/fireedge/client/bundle.sunstone.js"
#: The login of each session.
SESSIONS = {}
ZONE = []
# A search for the owner of a port finds the same program name as with the real service.
with open("/proc/self/comm", "w") as comm:
    comm.write("node" if NAME == "FireEdge" else "ruby")


def said(key, indent=""):
    """Give a value of the configuration, in Ruby's or in plain YAML."""
    found = re.search(r"(?m)^%s:?%s:[ \t]*'?\"?([^'\"\s]+)" % (indent, key), TEXT)
    return found and found[1]


def oned(method, login, *arguments):
    """Give the root element of oned's answer; None if it refuses."""
    server = xmlrpc.client.ServerProxy(ZONE[0] if ZONE else said("one_xmlrpc"))
    answer = getattr(server, method)(login, *arguments)
    return ElementTree.fromstring(answer[1]) if answer[0] else None


def own_hash():
    """Give the hash of serveradmin's password."""
    name = NAME.lower() if NAME.startswith("One") else "sunstone"
    password = open("%s/.one/%s_auth" % (HOME, name)).read().strip().partition(":")[2]
    return hashlib.sha256(password.encode()).hexdigest()


def acting_for(name, hashed=None):
    """Give the login with which a service acts for a user."""
    hashed = hashed or own_hash()
    claim = "serveradmin:%s:" % name
    argv = ["openssl", "enc", "-aes-256-cbc", "-a", "-A", "-K", hashed[:32].encode().hex()]
    argv += ["-iv", hashed[:16].encode().hex()]
    return claim + subprocess.check_output(
        argv, input="%s%d" % (claim, time.time() + 1800), text=True
    )


def logged_in(login):
    """Give the login with which the service goes on; None if oned refuses the user."""
    user = oned("one.user.info", login, -1, False)
    if user is None:
        return None
    server = oned("one.user.info", acting_for("serveradmin"), -1, False)
    if server is None:
        raise OSError("oned refuses serveradmin")
    if NAME != "FireEdge":
        return acting_for(user.findtext("NAME"))
    # FireEdge takes the key from oned, and from now on the address, too.
    ZONE[:] = ZONE or [oned("one.zonepool.info", login).findtext("ZONE/TEMPLATE/ENDPOINT")]
    return acting_for(user.findtext("NAME"), server.findtext("PASSWORD"))


def hosts(login):
    """Give the pool as XML becomes JSON: a single element is no list."""
    pool = oned("one.hostpool.info", login)
    if pool is None:
        raise OSError("oned refuses the token")
    found = [{key: one.findtext(key) for key in ("ID", "NAME", "STATE")} for one in pool]
    return {"HOST_POOL": {"HOST": found[0] if len(found) == 1 else found} if found else {}}


def is_permitted(authority):
    """Sinatra's default: localhost, .localhost, .test and addresses."""
    host = re.sub(r":\d+$", "", authority).lower()
    try:
        return bool(ipaddress.ip_address(host.strip("[]")))
    except ValueError:
        return host == "localhost" or host.endswith((".localhost", ".test"))


def new_session(login):
    key = secrets.token_hex(16)
    SESSIONS[key] = login
    return key


class Handler(http.server.BaseHTTPRequestHandler):
    """Each service is a method that returns status, body and further headers."""

    def answer(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.route = (self.command.replace("HEAD", "GET"), urlsplit(self.path).path)
        names = [self.headers.get(key) for key in ("Host", "X-Forwarded-Host")]
        try:
            if CHECKS_HOST and not all(is_permitted(name) for name in names if name):
                status, body, *more = 403, "Host not permitted"
            else:
                status, body, *more = getattr(self, NAME.lower())()
        except OSError:
            status, body, *more = 500, ""
        kind = "text/html" if isinstance(body, str) else "application/json"
        data = (body if isinstance(body, str) else json.dumps(body)).encode()
        self.send_response(status)
        for key, value in {"Content-Type": kind, "Content-Length": len(data), **dict(more)}.items():
            self.send_header(key, str(value))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(data)

    do_GET = do_HEAD = do_POST = do_PUT = answer  # noqa: N815

    def basic(self):
        kind, _, login = self.headers.get("Authorization", "").partition(" ")
        return base64.b64decode(login).decode() if kind == "Basic" else None

    def session(self, header):
        return next((SESSIONS[key] for key in SESSIONS if key in self.headers.get(header, "")), "")

    def onegate(self):
        if self.route not in (("GET", "/vm"), ("PUT", "/vm"), ("GET", "/service")):
            return 404, "<h1>Not Found</h1>"
        # The real one decrypts the token, which oned has written to this file.
        number = self.headers.get("X-ONEGATE-VMID", "")
        file = "%s/vms/%s/token.txt" % (HOME, number)
        token = open(file).read().strip() if number.isdigit() and os.path.exists(file) else ""
        if not token or token != self.headers.get("X-ONEGATE-TOKEN"):
            return 401, "Not authorized"
        if self.route[1] == "/service":
            return 400, "Empty or invalid SERVICE_ID"
        machine = oned("one.vm.info", acting_for("serveradmin"), int(number), False)
        if machine is None:
            return 401, "Not authorized"
        if self.command == "PUT":
            return 200, ""
        return 200, {"VM": {key: machine.findtext(key) for key in ("NAME", "ID", "STATE")}}

    def oneflow(self):
        if self.basic() is None:
            return 401, "A username and password must be provided"
        if not logged_in(self.basic()):
            return 401, "Invalid credentials"
        if self.route != ("GET", "/service"):
            return 404, "<h1>Not Found</h1>"
        return 200, {"DOCUMENT_POOL": {}}

    def fireedge(self):
        method, path = self.route
        refused = 401, {"id": 401, "message": "Unauthorized"}
        if (method, path.rstrip("/")) == ("POST", "/fireedge/api/auth"):
            form = json.loads(self.body or "{}")
            login = logged_in("%s:%s" % (form.get("user"), form.get("token")))
            if not login:
                return refused
            token = {"token": new_session(login)}
            if not SESSION_IS_COOKIE:
                return 200, {"id": 200, "message": "OK", "data": {**token, "id": "0"}}
            cookie = "FireedgeToken=%s; Path=/; HttpOnly; SameSite=Lax" % quote(json.dumps(token))
            body = {"id": 200, "message": "OK", "data": {"status": "ok"}}
            return 200, body, ("Set-Cookie", cookie)
        login = self.session("Cookie" if SESSION_IS_COOKIE else "Authorization")
        if asked := re.fullmatch(r"/fireedge/api/(vm|acl)/info/?(\d*)", path):
            ids = [int(asked[2])] if asked[2] else []
            found = login and oned("one.%s.info" % asked[1], login, *ids) is not None
            return (200, {"id": 200}) if found else (500, {"id": 500}) if login else refused
        # Express takes any case. These ask oned as serveradmin, whoever is logged in.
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
        login = self.session("Cookie")
        if self.route == ("POST", "/login"):
            login = self.basic() and logged_in(self.basic())
            if not login:
                return 401, ""
            return 204, "", ("Set-Cookie", "sunstone=%s; path=/" % new_session(login))
        if self.route == ("GET", "/"):
            if not login:
                return 200, "<title>OpenNebula Sunstone Login</title>"
            page = "<script>var csrftoken = 'c5f'; x = {'public_fireedge_endpoint': '%s'}</script>"
            return 200, page % (said("public_fireedge_endpoint") or "")
        if not login or parse_qs(urlsplit(self.path).query).get("csrftoken") != ["c5f"]:
            return 401, "csrftoken"
        return (200, hosts(login)) if self.route == ("GET", "/host") else (404, "")

    def log_message(self, *_):
        pass


# The real ones cannot start before oned has written their accounts.
if NAME in ("OneFlow", "OneGate") and not os.path.exists("%s/.one/%s_auth" % (HOME, NAME.lower())):
    sys.exit("%s: no account yet: was oned ever started?" % NAME)
if NAME == "OneGate" and VERSION not in ("6.10", "7.0", "7.2"):
    PLACE = (said("bind", " +"), int(said("port", " +")))
else:
    PLACE = (said("host"), int(said("port")))
http.server.ThreadingHTTPServer(PLACE, Handler).serve_forever()
