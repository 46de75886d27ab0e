# b2ct kickstart: site example, virtual workers, AlmaLinux 9
# Written by b2ct <version> from site.yml. Change that file, not this one.
text --non-interactive
url --url=https://repo.almalinux.org/almalinux/9/BaseOS/x86_64/os/
repo --name=AppStream --baseurl=https://repo.almalinux.org/almalinux/9/AppStream/x86_64/os/
lang en_US.UTF-8
keyboard --vckeymap=it
timezone Europe/Rome --utc
timesource --ntp-server=ntp1.example.org
timesource --ntp-server=ntp2.example.org
selinux --enforcing
firewall --enabled --service=ssh --remove-service=cockpit --remove-service=dhcpv6-client
services --enabled=chronyd,firewalld,sshd
firstboot --disable
skipx
eula --agreed
poweroff
rootpw --lock

# Written by %pre, which knows this VM's address and disk.
%include /tmp/b2ct/network.ks
%include /tmp/b2ct/storage.ks

%packages --excludedocs --exclude-weakdeps
@core
bzip2
chrony
cloud-init
cloud-utils-growpart
dracut-config-generic
firewalld
python3
tar
-dracut-config-rescue
%end

# kdump would reserve memory that the jobs need.
%addon com_redhat_kdump --disable
%end

%pre --erroronfail
[base.sh]

[consoles.sh]

[anaconda.sh]

[disks.sh]

[content.sh]

[arrays.sh]

[write.sh]

[worker.sh]
%end

%onerror
[wait-on-error.sh]
%end

%post --erroronfail
# shellcheck disable=SC2016 # CVMFS expands its settings
# write MODE PATH LINE...: write a file, or fail.
write() {
    write_mode=$1
    write_path=$2
    shift 2
    if ! { mkdir -p "${write_path%/*}" && printf '%s\n' "$@" >"$write_path" && chmod "$write_mode" "$write_path"; }; then
        fail "$write_path could not be written"
    fi
}

fail() {
    failure=$*
    echo "b2ct: $failure" >&2
    exit 1
}

write 0600 /etc/ssh/sshd_config.d/01-b2ct.conf 'PasswordAuthentication no' 'KbdInteractiveAuthentication no' 'PermitRootLogin prohibit-password'
write 0644 /etc/cloud/cloud.cfg.d/90_b2ct.cfg 'datasource_list: [OpenNebula, None]'
write 0644 /etc/pki/rpm-gpg/RPM-GPG-KEY-CernVM '-----BEGIN PGP PUBLIC KEY BLOCK-----' '' AAAA '-----END PGP PUBLIC KEY BLOCK-----'
write 0644 /etc/pki/rpm-gpg/RPM-GPG-KEY-CernVM-1024 '-----BEGIN PGP PUBLIC KEY BLOCK-----' '' AAAA '-----END PGP PUBLIC KEY BLOCK-----'
write 0644 /etc/yum.repos.d/cernvm.repo '# Written by b2ct' '[cernvm]' 'name=CernVM packages' 'baseurl=https://cvmrepo.s3.cern.ch/cvmrepo/yum/cvmfs/EL/9/x86_64' 'enabled=1' 'gpgcheck=1' 'gpgkey=file:///etc/pki/rpm-gpg/RPM-GPG-KEY-CernVM file:///etc/pki/rpm-gpg/RPM-GPG-KEY-CernVM-1024' 'sslverify=1'
write 0644 /etc/cvmfs/default.local '# Written by b2ct' 'CVMFS_REPOSITORIES='"'"'belle.cern.ch,belle.kek.jp,grid.cern.ch,dirac.egi.eu,cernvm-prod.cern.ch'"'"'' '# CVMFS balances between the site'"'"'s caches, and skips one that does not answer. DIRECT is for when none does.' 'CVMFS_HTTP_PROXY='"'"'http://10.20.0.31:3128;DIRECT'"'"'' 'CVMFS_USE_GEOAPI=yes' '# In MiB.' 'CVMFS_QUOTA_LIMIT=20480' 'CVMFS_CACHE_BASE='"'"'/var/lib/cvmfs'"'"'' '# No more than half of the disk.' 'CVMFS_QUOTA_LIMIT=$(half=$(($(df -m --output=size / | tail -n 1) / 2)); echo $((half < 20480 ? half : 20480)))'
write 0644 /etc/cvmfs/default.d/90-b2ct.conf '# Written by b2ct' 'CVMFS_REPOSITORIES='"'"'belle.cern.ch,belle.kek.jp,grid.cern.ch,dirac.egi.eu,cernvm-prod.cern.ch'"'"'' '# CVMFS balances between the site'"'"'s caches, and skips one that does not answer. DIRECT is for when none does.' 'CVMFS_HTTP_PROXY='"'"'http://10.20.0.31:3128;DIRECT'"'"'' 'CVMFS_USE_GEOAPI=yes' '# In MiB.' 'CVMFS_QUOTA_LIMIT=20480' 'CVMFS_CACHE_BASE='"'"'/var/lib/cvmfs'"'"'' '# No more than half of the disk.' 'CVMFS_QUOTA_LIMIT=$(half=$(($(df -m --output=size / | tail -n 1) / 2)); echo $((half < 20480 ? half : 20480)))' 'CVMFS_USE_CDN=no'
write 0644 /etc/auto.master.d/cvmfs.autofs '# Written by b2ct' '/cvmfs /etc/auto.cvmfs'
write 0644 /etc/profile.d/b2ct-belle2.sh '# Written by b2ct' '# Belle II'"'"'s software asks its conditions database through the caches of the site.' 'export BELLE2_CONDB_PROXY='"'"'http://10.20.0.31:3128'"'"''
write 0644 /etc/cvmfs/domain.d/cern.ch.local '# Written by b2ct: these settings hold also if default.local is replaced.' 'CVMFS_CACHE_BASE='"'"'/var/lib/cvmfs'"'"'' '# No more than half of the disk.' 'CVMFS_QUOTA_LIMIT=$(half=$(($(df -m --output=size / | tail -n 1) / 2)); echo $((half < 20480 ? half : 20480)))' '# The site'"'"'s caches; if none answers, the backup proxies of the domain, and then no proxy.' 'CVMFS_HTTP_PROXY="http://10.20.0.31:3128;${CVMFS_FALLBACK_PROXY:+$CVMFS_FALLBACK_PROXY;}DIRECT"' 'CVMFS_FALLBACK_PROXY=' '# Seconds. With the default of 5, all workers that start together give up a busy cache together.' 'CVMFS_TIMEOUT=20' '# Each address of a backup proxy that does not answer costs twice that time.' 'CVMFS_MAX_IPADDR_PER_PROXY=2'
write 0644 /etc/cvmfs/domain.d/egi.eu.local '# Written by b2ct: these settings hold also if default.local is replaced.' 'CVMFS_CACHE_BASE='"'"'/var/lib/cvmfs'"'"'' '# No more than half of the disk.' 'CVMFS_QUOTA_LIMIT=$(half=$(($(df -m --output=size / | tail -n 1) / 2)); echo $((half < 20480 ? half : 20480)))' '# The site'"'"'s caches; if none answers, the backup proxies of the domain, and then no proxy.' 'CVMFS_HTTP_PROXY="http://10.20.0.31:3128;${CVMFS_FALLBACK_PROXY:+$CVMFS_FALLBACK_PROXY;}DIRECT"' 'CVMFS_FALLBACK_PROXY=' '# Seconds. With the default of 5, all workers that start together give up a busy cache together.' 'CVMFS_TIMEOUT=20' '# Each address of a backup proxy that does not answer costs twice that time.' 'CVMFS_MAX_IPADDR_PER_PROXY=2'
write 0644 /etc/cvmfs/domain.d/kek.jp.local '# Written by b2ct: these settings hold also if default.local is replaced.' 'CVMFS_CACHE_BASE='"'"'/var/lib/cvmfs'"'"'' '# No more than half of the disk.' 'CVMFS_QUOTA_LIMIT=$(half=$(($(df -m --output=size / | tail -n 1) / 2)); echo $((half < 20480 ? half : 20480)))' '# The site'"'"'s caches; if none answers, the backup proxies of the domain, and then no proxy.' 'CVMFS_HTTP_PROXY="http://10.20.0.31:3128;${CVMFS_FALLBACK_PROXY:+$CVMFS_FALLBACK_PROXY;}DIRECT"' 'CVMFS_FALLBACK_PROXY=' '# Seconds. With the default of 5, all workers that start together give up a busy cache together.' 'CVMFS_TIMEOUT=20' '# Each address of a backup proxy that does not answer costs twice that time.' 'CVMFS_MAX_IPADDR_PER_PROXY=2'
write 0644 /etc/cvmfs/domain.d/opensciencegrid.org.local '# Written by b2ct: these settings hold also if default.local is replaced.' 'CVMFS_CACHE_BASE='"'"'/var/lib/cvmfs'"'"'' '# No more than half of the disk.' 'CVMFS_QUOTA_LIMIT=$(half=$(($(df -m --output=size / | tail -n 1) / 2)); echo $((half < 20480 ? half : 20480)))' '# The site'"'"'s caches; if none answers, the backup proxies of the domain, and then no proxy.' 'CVMFS_HTTP_PROXY="http://10.20.0.31:3128;${CVMFS_FALLBACK_PROXY:+$CVMFS_FALLBACK_PROXY;}DIRECT"' 'CVMFS_FALLBACK_PROXY=' '# Seconds. With the default of 5, all workers that start together give up a busy cache together.' 'CVMFS_TIMEOUT=20' '# Each address of a backup proxy that does not answer costs twice that time.' 'CVMFS_MAX_IPADDR_PER_PROXY=2'

# dnf verifies the packages' signatures, and Anaconda does not.
dnf -y --setopt=install_weak_deps=False install cvmfs cvmfs-config-default autofs ||
    fail 'the CVMFS client could not be installed'
dnf clean all
systemctl enable autofs.service || fail 'autofs could not be enabled'
# A worker lives for hours or days. Updates come with the next image, not while jobs run.
systemctl mask dnf-makecache.timer || fail 'dnf-makecache.timer could not be masked'
# Apptainer comes from CVMFS, and needs no root privileges.
ln -sf /cvmfs/oasis.opensciencegrid.org/mis/apptainer/current/bin/apptainer /usr/local/bin/apptainer

# Remove what each VM gets from OpenNebula, or creates for itself.
rm -f /etc/NetworkManager/system-connections/*.nmconnection /etc/hostname /etc/ssh/ssh_host_* \
    /var/lib/systemd/random-seed
: >/etc/machine-id
restorecon -R /etc /usr /var >/dev/null 2>&1
echo 'b2ct: the worker is set up'
%end

%post --nochroot --erroronfail
[scrub-installer.sh]

# An image needs no log of its installation.
: >"$R/tmp/NOSAVE_LOGS"
%end
