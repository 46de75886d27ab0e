#!/bin/sh
# Start the servers that a site has elsewhere. tests/selinux/outside.py has brought /srv/outside.
set -eu

# --- NFS: it must be there before the mount at the next start ------------------------------------
install -d -m 0750 -o 9869 -g 9869 /srv/one
echo '/srv/one 10.77.0.11(fsid=0,rw,no_subtree_check,anongid=9869)' >/etc/exports
printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf.d/lab.conf
mkdir -p /etc/systemd/system/nfs-server.service.d
printf '[Unit]\nBefore=var-lib-one-datastores-100.mount\n' >/etc/systemd/system/nfs-server.service.d/lab.conf
systemctl --quiet enable --now nfs-server

# --- the double of oned measures no datastore, and verify compares its answer with the export -----
mkdir -p /etc/systemd/system/opennebula.service.d
capacity_mb=$(df -B1M --output=size /srv/one | tail -n 1)
printf '[Service]\nEnvironment=ONED_CAPACITY_MB=%d\n' "$capacity_mb" \
    >/etc/systemd/system/opennebula.service.d/lab.conf

# --- a stratum-1 server, which takes Alertmanager's messages, too --------------------------------
cat >/srv/outside/serve.py <<'PROGRAM'
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
class Server(SimpleHTTPRequestHandler):
    def do_POST(self):
        self.send_response(204)
        self.end_headers()
ThreadingHTTPServer(("", 8000), Server).serve_forever()
PROGRAM
systemd-run --unit=stratum-one --working-directory=/srv/outside /usr/bin/python3 serve.py

# --- Ceph: its data are in memory, so each start has a new cluster -------------------------------
rm -rf /var/lib/ceph/mon/* /var/lib/ceph/osd/*
sh /srv/outside/cluster 3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001 10.77.0.11 AQCATStrAAAAABAAb25seS1mb3ItYS10ZXN0MQ== </dev/null
rbd create --size 16M one/disk

# --- the stand-in of rOCCI-server needs Python; the tests' OpenNebula has no library for Ruby ----
mkdir -p /etc/systemd/system/rocci.service.d /usr/lib/one/ruby
printf '[Service]\nBindReadOnlyPaths=/usr/lib /usr/lib64 /usr/bin/python3\n' >/etc/systemd/system/rocci.service.d/lab.conf

# --- emulated, the measurements would miss their limits while verify takes the processor ---------
for unit in b2ct-metrics prometheus-node-exporter prometheus; do
    mkdir -p /etc/systemd/system/$unit.service.d
    printf '[Service]\nCPUWeight=2000\nTimeoutStartSec=600\n' >/etc/systemd/system/$unit.service.d/lab.conf
done

# --- only Debian's exporter asks systemd for each unit; emulated, that throws systemd off D-Bus ---
if [ ! -e /usr/libexec/node_exporter ]; then
    mv /usr/bin/node_exporter /usr/libexec/
    printf '#!/bin/sh\nexec /usr/libexec/node_exporter --no-collector.systemd "$@"\n' >/usr/bin/node_exporter
    chmod 0755 /usr/bin/node_exporter
fi
