#!/bin/sh
# Make a newer copy of some packages, with their real scripts, the only security updates.
set -eu
index=dists/trixie-security/main/binary-$(dpkg --print-architecture)
mkdir -p "/srv/security/$index"
cd /srv/security
for package; do
    apt-get download --quiet "$package"
    dpkg-deb --raw-extract "$package"_*.deb "$package"
    rm "$package"_*.deb
    sed -i "s/^Version: .*/Version: $(dpkg-query --show --showformat='${Version}' "$package")+fix/" "$package/DEBIAN/control"
    dpkg-deb --build -Znone "$package" .
done
apt-ftparchive packages . >"$index/Packages"
apt-ftparchive release dists/trixie-security -o APT::FTPArchive::Release::Origin=Debian \
    -o APT::FTPArchive::Release::Label=Debian-Security -o APT::FTPArchive::Release::Codename=trixie-security >Release
mv Release dists/trixie-security
echo 'deb [trusted=yes] file:/srv/security trixie-security main' >sources.list
echo 'Dir::Etc { SourceList "/srv/security/sources.list"; SourceParts "-"; }; APT::Get::List-Cleanup "0";' >/etc/apt/apt.conf.d/99offer
apt-get update --quiet
