# Vendors' install media and cloud images that `b2ct base fetch` knows. Data only: the fields are described in
# docs/reference/install-media.md, Add your own media, and checked when the file is loaded. A site adds its own
# entries in ~/.config/b2ct/catalogue.yml or in the file that $B2CT_CATALOGUE names.
#
# addresses   folders that are tried in turn: where the medium is today, then where the vendor
#             archives it
# file        the medium's name; * stands for the part that changes with a point release and is
#             filled in from the signed list of checksums
# signature   inline: the list of checksums is itself clear-signed; otherwise the name of the
#             detached signature; none: the vendor signs nothing, and only sha256 (here, or
#             --sha256) proves the medium
# sha512      pins a file whose vendor publishes only SHA512
#
# Every fingerprint below was computed from the vendor's published key file, and compared
# with the vendor's documentation where that names it.

- id: almalinux-8
  title: AlmaLinux 8, boot ISO
  addresses: [https://repo.almalinux.org/almalinux/8/isos/x86_64/]
  file: AlmaLinux-8-latest-x86_64-boot.iso
  checksums: CHECKSUM
  signature: inline
  key:
    address: https://repo.almalinux.org/almalinux/RPM-GPG-KEY-AlmaLinux-8
    fingerprint: BC5EDDCADF502C077F1582882AE81E8ACED7258B

- id: almalinux-9
  title: AlmaLinux 9, boot ISO
  addresses: [https://repo.almalinux.org/almalinux/9/isos/x86_64/]
  file: AlmaLinux-9-latest-x86_64-boot.iso
  checksums: CHECKSUM
  signature: inline
  key:
    address: https://repo.almalinux.org/almalinux/RPM-GPG-KEY-AlmaLinux-9
    fingerprint: BF18AC2876178908D6E71267D36CB86CB86B3716

- id: almalinux-10
  title: AlmaLinux 10, boot ISO
  addresses: [https://repo.almalinux.org/almalinux/10/isos/x86_64/]
  file: AlmaLinux-10-latest-x86_64-boot.iso
  checksums: CHECKSUM
  signature: inline
  key:
    address: https://repo.almalinux.org/almalinux/RPM-GPG-KEY-AlmaLinux-10
    fingerprint: EE6DB7B98F5BF5EDD9DA0DE5DEE5C11CC2A1E572

- id: rocky-8
  title: Rocky Linux 8.10, boot ISO
  addresses:
    - https://dl.rockylinux.org/pub/rocky/8.10/isos/x86_64/
    - https://dl.rockylinux.org/vault/rocky/8.10/isos/x86_64/
  file: Rocky-8.10-x86_64-boot.iso
  signature: none
  sha256: 203744a255ea6579e49ca7f7f0f17e2fda94e50945d8183a254490e454c7c5b4
  note: >-
    8.10 is the last release of Rocky Linux 8. Its SHA256 is pinned from the distribution's repository
    of checksums (github.com/rocky-linux/checksums, rocky-linux-8/8.10), which says that the
    mirrors sign the list of 8, too; the name of that signature could not be confirmed.

- id: rocky-9
  title: Rocky Linux 9.7, boot ISO
  addresses:
    - https://dl.rockylinux.org/vault/rocky/9.7/isos/x86_64/
    - https://dl.rockylinux.org/pub/rocky/9.7/isos/x86_64/
  file: Rocky-9.7-x86_64-boot.iso
  signature: none
  sha256: 3b5c87b2f9e62fdf0235d424d64c677906096965aad8a580e0e98fcb9f97f267
  note: >-
    The distribution signs no list of checksums for Rocky Linux 9. The SHA256 is pinned from the
    vendor's repository of checksums (github.com/rocky-linux/checksums, rocky-linux-9/9.7),
    whose commits are signed. A later release: b2ct base add FILE --sha256 HEX.

- id: rocky-10
  title: Rocky Linux 10, boot ISO
  addresses: [https://dl.rockylinux.org/pub/rocky/10/isos/x86_64/]
  file: Rocky-10-latest-x86_64-boot.iso
  checksums: CHECKSUM
  signature: CHECKSUM.asc
  key:
    address: https://dl.rockylinux.org/pub/rocky/RPM-GPG-KEY-Rocky-10
    fingerprint: FC226859C0860BF0DDB95B085B106C736FEDFC85

- id: centos-stream-9
  title: CentOS Stream 9, boot ISO
  addresses: [https://mirror.stream.centos.org/9-stream/BaseOS/x86_64/iso/]
  file: CentOS-Stream-9-latest-x86_64-boot.iso
  checksums: CentOS-Stream-9-latest-x86_64-boot.iso.SHA256SUM
  signature: none
  note: >-
    The distribution publishes the SHA256 without a signature, and the file changes with every
    compose, so there is nothing to pin: give the SHA256 with --sha256.

- id: centos-stream-10
  title: CentOS Stream 10, boot ISO
  addresses: [https://mirror.stream.centos.org/10-stream/BaseOS/x86_64/iso/]
  file: CentOS-Stream-10-latest-x86_64-boot.iso
  checksums: CentOS-Stream-10-latest-x86_64-boot.iso.SHA256SUM
  signature: none
  note: >-
    The distribution publishes the SHA256 without a signature, and the file changes with every
    compose, so there is nothing to pin: give the SHA256 with --sha256.

- id: centos-7
  title: CentOS 7.9, netinstall ISO (legacy)
  addresses: [https://vault.centos.org/7.9.2009/isos/x86_64/]
  file: CentOS-7-x86_64-NetInstall-2009.iso
  checksums: sha256sum.txt.asc
  signature: inline
  sha256: b79079ad71cc3c5ceb3561fff348a1b67ee37f71f4cddfec09480d4589c191d6
  key:
    address: https://www.centos.org/keys/RPM-GPG-KEY-CentOS-7
    fingerprint: 6341AB2753D78A78A7C27BB124C6A8A7F4A80EB5

- id: centos-6
  title: CentOS 6.7, netinstall ISO (legacy)
  addresses: [https://vault.centos.org/6.7/isos/x86_64/]
  file: CentOS-6.7-x86_64-netinstall.iso
  checksums: sha256sum.txt.asc
  signature: inline
  key:
    address: https://www.centos.org/keys/RPM-GPG-KEY-CentOS-6
    fingerprint: C1DAC52D1664E8A4386DBA430946FCA2C105B9DE
    accept_expired: true
  note: >-
    The key expired in June 2020; a signature is accepted when it says that it was made before.

- id: debian-12
  title: Debian 12 (bookworm), netinst ISO
  addresses:
    - https://cdimage.debian.org/cdimage/archive/latest-oldstable/amd64/iso-cd/
    - https://cdimage.debian.org/cdimage/archive/latest-oldoldstable/amd64/iso-cd/
  file: debian-12.*-amd64-netinst.iso
  checksums: SHA256SUMS
  signature: SHA256SUMS.sign
  key:
    address: https://www.debian.org/CD/key-DA87E80D6294BE9B.txt
    fingerprint: DF9B9C49EAA9298432589D76DA87E80D6294BE9B

- id: debian-13
  title: Debian 13 (trixie), netinst ISO
  addresses:
    - https://cdimage.debian.org/debian-cd/current/amd64/iso-cd/
    - https://cdimage.debian.org/cdimage/archive/latest-oldstable/amd64/iso-cd/
  file: debian-13.*-amd64-netinst.iso
  checksums: SHA256SUMS
  signature: SHA256SUMS.sign
  key:
    address: https://www.debian.org/CD/key-DA87E80D6294BE9B.txt
    fingerprint: DF9B9C49EAA9298432589D76DA87E80D6294BE9B

- id: debian-12-netboot
  kind: debian-netboot
  title: Debian 12 (bookworm), packaged network installer
  mirror: https://deb.debian.org/debian
  suite: bookworm
  package: debian-installer-12-netboot-amd64
  folder: usr/lib/debian-installer/images/12/amd64/text/debian-installer/amd64

- id: debian-13-netboot
  kind: debian-netboot
  title: Debian 13 (trixie), packaged network installer
  mirror: https://deb.debian.org/debian
  suite: trixie
  package: debian-installer-13-netboot-amd64
  folder: usr/lib/debian-installer/images/13/amd64/text/debian-installer/amd64

# Cloud images, for virtual machines. They boot with any OpenNebula: cloud-init reads its context.

- id: debian-12-cloud
  kind: cloud-image
  title: Debian 12 (bookworm), cloud image
  addresses: [https://cloud.debian.org/images/cloud/bookworm/20261117-2665/]
  file: debian-12-generic-amd64-20261117-2665.qcow2
  checksums: SHA512SUMS
  signature: none
  sha512: "d597a8b422a0fa7f7cf1a0477d23be7f7514f32e57ccb8d0c69156e1be4a7e17\
    12fb64aee6298520d70aa573b801d0cfe3392ab5de39829728760c0cf99ef4ec"
  note: &debian-cloud >-
    Debian signs no checksums of its cloud images, so the SHA512 of one build is pinned. Newer
    builds: an entry of your own, see docs/reference/install-media.md, Add your own media.

- id: debian-13-cloud
  kind: cloud-image
  title: Debian 13 (trixie), cloud image
  addresses: [https://cloud.debian.org/images/cloud/trixie/20261116-2664/]
  file: debian-13-generic-amd64-20261116-2664.qcow2
  checksums: SHA512SUMS
  signature: none
  sha512: "e53a93ef33f828ceed0e7278c2cc2753bdc7d5098fbfae15bd64b6d878db350e\
    a3744247763a1c8ecb6b4019a0f623c38caf6038ad6f9c357fb4e01493ddf1a3"
  note: *debian-cloud

- id: almalinux-9-cloud
  kind: cloud-image
  title: AlmaLinux 9, cloud image
  addresses: [https://repo.almalinux.org/almalinux/9/cloud/x86_64/images/]
  file: AlmaLinux-9-GenericCloud-latest.x86_64.qcow2
  checksums: CHECKSUM
  signature: CHECKSUM.asc
  key:
    address: https://repo.almalinux.org/almalinux/RPM-GPG-KEY-AlmaLinux-9
    fingerprint: BF18AC2876178908D6E71267D36CB86CB86B3716

- id: almalinux-10-cloud
  kind: cloud-image
  title: AlmaLinux 10, cloud image
  addresses: [https://repo.almalinux.org/almalinux/10/cloud/x86_64/images/]
  file: AlmaLinux-10-GenericCloud-latest.x86_64.qcow2
  checksums: CHECKSUM
  signature: CHECKSUM.asc
  key:
    address: https://repo.almalinux.org/almalinux/RPM-GPG-KEY-AlmaLinux-10
    fingerprint: EE6DB7B98F5BF5EDD9DA0DE5DEE5C11CC2A1E572
