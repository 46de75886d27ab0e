#!/bin/sh
# Add rOCCI-server to a tree of Debian's packages, and adapt it to them.
# Usage: finish.sh ROOT FOLDER   (of the sources rOCCI-server and rOCCI-core)
set -eu
root=$1
sources=$2
hooks=${0%/*}
rocci=$root/opt/rocci

# Mount points for the unit; OpenNebula's own library for Ruby comes from the node.
mkdir -p "$rocci" "$root/proc" "$root/sys" "$root/run/rocci" "$root/var/tmp" "$root/usr/lib/one/ruby"
cp -r "$sources/rOCCI-server" "$rocci/server"
cp -r "$sources/rOCCI-core/lib" "$rocci/lib"
cp "$hooks/puma.rb" "$rocci/puma.rb"
cp "$hooks/boot.rb" "$rocci/server/config/boot.rb"
cp "$hooks/production.rb" "$rocci/server/config/environments/production.rb"
cp "$hooks/sizes.rb" "$rocci/server/lib/open_nebula/resource_document_pool.rb"
install -D -m 0644 "$hooks/disk_size.rb" "$rocci/server/config/initializers/disk_size.rb"
rm "$rocci/server/lib/open_nebula/resource_document.rb" "$rocci"/server/Gemfile*
# nginx limits the rate. Upstream's limits are lower, and ban an address for a day.
rm "$rocci/server/config/initializers/rack_attack.rb"
# The library loads OneFlow's classes, which need further gems, and which rOCCI-server does not use.
mkdir "$rocci/lib/opennebula"
: >"$rocci/lib/opennebula/flow.rb"
chmod -R a+rX "$rocci"
