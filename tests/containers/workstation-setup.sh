#!/bin/sh
# Runs inside the workstation container: installs Debian's Podman and Docker, and adds the user tester.
# Usage: workstation-setup.sh SSH_PUBLIC_KEY
set -eu
mkdir -p /etc/containers/registries.conf.d /etc/docker
# The engines' default limits are more than a host without CAP_SYS_RESOURCE may give.
cat >/etc/containers/containers.conf <<'END'
[containers]
default_ulimits = ["nofile=20000:20000", "nproc=20000:20000"]
pids_limit = 0
END
cat >/etc/docker/daemon.json <<'END'
{"default-ulimits": {"nofile": {"Name": "nofile", "Soft": 20000, "Hard": 20000}}}
END
# The tests import their images.
printf '[[registry]]\nlocation = "docker.io"\nblocked = true\n' >/etc/containers/registries.conf.d/offline.conf

apt-get -qq update
DEBIAN_FRONTEND=noninteractive apt-get -qq --yes install aardvark-dns crun dbus-user-session docker.io \
    '?exact-name(docker-cli)' fuse-overlayfs iptables netavark nftables passt podman slirp4netns uidmap # codespell:ignore passt

useradd --create-home --shell /bin/bash --groups docker tester
for home in /root /home/tester; do
    mkdir -p "$home/.ssh"
    echo "$1" >"$home/.ssh/authorized_keys"
done
mkdir -p /home/tester/.config/containers
printf '[storage]\ndriver = "overlay"\n' >/home/tester/.config/containers/storage.conf
chown -R tester: /home/tester
