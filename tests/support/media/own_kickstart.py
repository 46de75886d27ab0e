"""A kickstart as an admin would bring it."""

OWN_KICKSTART = """\
text
url --url=https://mirror.example.org/almalinux/9/BaseOS/x86_64/os/
lang en_US.UTF-8
keyboard us
timezone Europe/Rome --utc
network --bootproto=dhcp
rootpw --lock
ignoredisk --only-use=sda
clearpart --all --initlabel
autopart
reboot

%packages
@core
%end
"""
