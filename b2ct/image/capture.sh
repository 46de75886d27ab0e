# shellcheck shell=sh
# Runs on an installed node as root, in a systemd service that sees the node's file systems read-only and
# has a private, temporary /var/tmp (see capture.py).
#
# It installs the packages of the node once more, into a new folder, and writes lines about that system to standard
# output, then the line `b2ct archive SIZE`, then the system as a tar archive. No file of the node is copied, so the
# archive cannot contain a secret of the node, wherever it is.
# Usage: capture.sh [PACKAGE…]   (packages that the image needs, even if the node lacks them)
set -eu
export LC_ALL=C.UTF-8
new=/var/tmp/system

fail() {
    echo "b2ct: $*" >&2
    exit 1
}

# Some containers cannot give a service its own view of the file systems, and systemd starts it all the same.
[ ! -w /usr ] || fail 'systemd cannot protect the file systems of this node, so nothing was begun'
# shellcheck disable=SC1091 # that of the node
. /etc/os-release
echo "b2ct system $ID ${VERSION_ID%%.*}"

# Packages of other vendors may contain secrets of the site, or create keys when they are installed. Of packages with
# several versions, such as the kernel, the newest is taken.
vendor=$(rpm -q --whatprovides system-release --queryformat '%{VENDOR}\n' | head -n 1)
rpm -qa --queryformat '%{NAME} %{ARCH} %{EPOCHNUM}:%{VERSION}-%{RELEASE} %{VENDOR}\n' | sort -V >/var/tmp/installed
awk -v vendor="$vendor" '
    $1 == "gpg-pubkey" { next }
    { name = $1; arch = $2; version = $3; sub(/^[^ ]+ [^ ]+ [^ ]+ /, "") }
    $0 == vendor { newest[name "." arch] = name "-" version "." arch; next }
    { print "b2ct without " name }
    END { for (key in newest) print newest[key] >"/var/tmp/packages" }' /var/tmp/installed
for package; do
    rpm -q --quiet "$package" || echo "$package" >>/var/tmp/packages
done

mkdir -p "$new/dev" "$new/proc"
mount --bind /dev "$new/dev"
mount -t proc proc "$new/proc"
# The list is complete, so neither recommended packages nor the streams of modules may add or hide any. The versions
# need not be the newest (--nobest).
# shellcheck disable=SC2046 # one word a package
dnf install --assumeyes --nobest --noplugins --installroot="$new" --releasever=/ --setopt=install_weak_deps=False \
    --setopt='*.module_hotfixes=1' --setopt='*.gpgcheck=1' $(cat /var/tmp/packages) </dev/null
umount "$new/dev" "$new/proc"

# Remove what package scripts have created and must be unique to each server. Anaconda creates the initrd
# and the boot entries.
cd "$new"
rm -rf etc/machine-id etc/iscsi/initiatorname.iscsi etc/nvme/hostid etc/nvme/hostnqn etc/ssh/ssh_host_* \
    var/lib/systemd/random-seed var/cache/dnf var/cache/ldconfig boot/initramfs-* boot/*-rescue-* \
    boot/loader/entries
find var/log -type f -delete
for kernel in lib/modules/*/vmlinuz; do
    version=${kernel%/vmlinuz}
    cp "$kernel" "boot/vmlinuz-${version##*/}"
done

rpm --root "$new" -qa --queryformat 'b2ct package %{NAME} %{VERSION}-%{RELEASE}\n' | grep -v ' gpg-pubkey '
echo "b2ct unpacked $(du -sxB1 . | cut -f1)"
# Anaconda ignores errors of tar: the last file of the archive shows %post that everything was unpacked.
mkdir /var/tmp/last
echo complete >/var/tmp/last/.b2ct-image
tar --create --gzip --file=/var/tmp/archive --numeric-owner --selinux --acls --xattrs --xattrs-include='*' \
    --directory="$new" . --directory=/var/tmp/last ./.b2ct-image
echo "b2ct archive $(stat -c %s /var/tmp/archive)"
cat /var/tmp/archive
