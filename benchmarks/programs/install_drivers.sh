#!/bin/sh
# Set up a node as OpenNebula's packages and the role opennebula_node would.
# Standard input is the source archive in base64, and KEY is oneadmin's private SSH key.
set -eu
mkdir /opt/one && cd /opt/one && base64 -d | tar -xz
groupadd -g 9869 oneadmin
useradd -u 9869 -g 9869 -G libvirt,kvm,disk -d /var/lib/one -s /bin/bash oneadmin
cat share/pkgs/sudoers/debian/opennebula share/pkgs/sudoers/opennebula-node-kvm >/etc/sudoers.d/one
cp share/etc/cron.d/opennebula-node /etc/cron.d
remotes=/var/lib/one/remotes
mkdir -p $remotes/etc/tm/fs_lvm $remotes/etc/tm/ssh /usr/lib/one /var/lock/one /var/lib/one/.ssh
mkdir -p /var/lib/one/datastores/1
cp -a src/tm_mad $remotes/tm
cp -a src/datastore_mad/remotes $remotes/datastore
cp -a src/mad/sh src/mad/ruby /usr/lib/one
cp src/mad/sh/scripts_common.sh $remotes
cp src/tm_mad/fs_lvm/fs_lvm.conf $remotes/etc/tm/fs_lvm
cp src/tm_mad/ssh/sshrc $remotes/etc/tm/ssh
ln -s $remotes /var/tmp/one
echo "$KEY" >/var/lib/one/.ssh/id_ed25519
chmod 600 /var/lib/one/.ssh/id_ed25519
ssh-keygen -yf /var/lib/one/.ssh/id_ed25519 >/var/lib/one/.ssh/authorized_keys
echo 'StrictHostKeyChecking accept-new' >/var/lib/one/.ssh/config
chown -R oneadmin: /var/lib/one /var/lock/one
printf '10.77.0.11 control1\n10.77.0.21 node1\n' >>/etc/hosts
printf 'user = "oneadmin"\ngroup = "oneadmin"\ndynamic_ownership = 0\n' >>/etc/libvirt/qemu.conf
systemctl start virtlogd.socket libvirtd
virsh capabilities >/dev/null

# Replace oned and its clients with fakes that read each object from a file.
mkdir /var/lib/one/objects
# shellcheck disable=SC2016 # for the fake
printf '#!/bin/sh\ncat /var/lib/one/objects/vm-$3\n' >/usr/local/bin/onevm
printf '#!/bin/sh\ncat /var/lib/one/objects/ds\n' >/usr/local/bin/onedatastore
chmod +x /usr/local/bin/one*
echo '<DATASTORE><ID>100</ID><BASE_PATH>/</BASE_PATH></DATASTORE>' >/var/lib/one/objects/ds
touch /usr/lib/one/ruby/load_opennebula_paths.rb
cat >/usr/lib/one/ruby/opennebula.rb <<'END'
require 'pathname'
module OpenNebula
  def self.is_error?(_) = false
  Client = Class.new
  Stored = Struct.new(:info, :to_xml)
  module Datastore
    def self.new_with_id(_, _) = Stored.new(nil, File.read('/var/lib/one/objects/ds'))
  end
  module VirtualMachine
    VM_STATE = LCM_STATE = []
    def self.new_with_id(id, _) = Stored.new(nil, File.read("/var/lib/one/objects/vm-#{id}"))
  end
end
END
