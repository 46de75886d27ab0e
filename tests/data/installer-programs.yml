# What the scripts of b2ct find in the system of an installer. tests/support/installers/programs.py makes
# the PATH of each test from it: `programs` without those that its installer `lacks`. A program that
# is not listed is in no PATH: look it up in each source before you add it and use it. Where one
# installer lacks a program, the scripts use another one, or ask `command -v` first.

programs: [arping, awk, base64, basename, blkid, blockdev, cat, chmod, chown, chvt, cksum, clear, cmp, cp, cut, date,
  dd, diff, dmsetup, egrep, env, expr, fgrep, find, flock, gawk, getent, getopt, grep, head, hexdump, id, install, ip, ln,
  logger, losetup, ls, lsblk, lvm, md5sum, mdadm, mkdir, mknod, mktemp, mount, mountpoint, multipathd, mv, od, ping, ps,
  readlink, realpath, rm, rmdir, sed, seq, sha1sum, sha256sum, sha512sum, sleep, sort, stat, stty, sync, tac, tail, tee,
  timeout, tmux, touch, tr, truncate, tty, udevadm, umount, uname, wc, xargs]

# `python` is the name or the path of the interpreter that runs Anaconda.
installers:
  el6:
    source: anaconda, tag anaconda-13.21.239-1, scripts/upd-instroot, the lists of files that are kept
    python: python
    lacks: [awk, base64, cksum, cmp, diff, flock, getent, hexdump, install, lsblk, mountpoint, multipathd, od, realpath,
      seq, sha512sum, stat, stty, timeout, tmux, tr, truncate]
  el7:
    source: lorax, rhel7-branch, share/runtime-cleanup.tmpl; anaconda, rhel7-branch, first line of anaconda
    python: python
    lacks: [base64, cksum, cmp, diff, getent, install, sha512sum, stat, stty, timeout, truncate]
  el8:
    source: lorax, rhel8-branch, share/templates.d/99-generic/runtime-cleanup.tmpl; anaconda, rhel-8, first line of anaconda.py
    python: /usr/libexec/platform-python
    lacks: [base64, cksum, cmp, diff, getent, install, sha512sum, stat, stty, timeout, truncate]
  el9:
    source: lorax, rhel9-branch, share/templates.d/99-generic/runtime-cleanup.tmpl; anaconda, rhel-9, first line of anaconda.py
    python: python3
    lacks: [base64, cksum, cmp, diff, getent, install, sha512sum, stty, timeout, truncate]
  el10:
    source: lorax, rhel10-branch, share/templates.d/99-generic/runtime-cleanup.tmpl; anaconda, rhel-10, first line of anaconda.py
    python: python3
    lacks: [base64, cksum, clear, cmp, diff, getent, install, sha512sum, stty, timeout, truncate]
  debian:
    source: the files of Debian 13's netboot initrd; busybox, debian/config/pkg/udeb; lvm comes with the component lvm2-udeb
    python: null
    lacks: [chvt, cksum, clear, diff, dmsetup, flock, gawk, getent, hexdump, losetup, lsblk, mdadm, mountpoint,
      multipathd, od, stat, tac, tee, timeout, tmux, truncate, xargs]
