# A kickstart as an admin writes it, for the case own-usb. The test fills in the url.
text
url --url=@TREE@
lang en_US.UTF-8
keyboard us
timezone Europe/Rome --utc
network --bootproto=dhcp --device=link --activate
rootpw --lock
user --name=ada --groups=wheel --lock
bootloader --append="console=ttyS0,115200"
ignoredisk --only-use=nvme0n1
zerombr
clearpart --all --initlabel --disklabel=msdos
part /boot --fstype=xfs --size=777 --asprimary
part / --fstype=xfs --size=7777 --asprimary
reboot

%packages
@core
%end
