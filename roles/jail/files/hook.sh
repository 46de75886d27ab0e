#!/bin/sh
# Managed by b2ct. If this hook fails, the machine does not start. It stays when the site has no jail any more.
set -eu

[ ! -s /etc/b2ct/jail-gate.json ] || exec sudo -n /usr/local/sbin/b2ct-jail shut
cat >/dev/null
