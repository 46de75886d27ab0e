#!/bin/sh
# Managed by b2ct. If this hook fails, the VM does not start. The hook stays installed when the site turns quarantine off.
set -eu

[ ! -s /etc/b2ct/jail-gate.json ] || exec sudo -n /usr/local/sbin/b2ct-jail shut
cat >/dev/null
