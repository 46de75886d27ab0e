hosts: alone
packages:
  __batch_packages: true
  __batch_accounting_packages: batch_shares | length > 0
  python3-boto3: batch_clouds | selectattr('kind', 'eq', 'ec2') | length > 0
# Not Slurm's state: an old queue would run finished jobs again.
backup:
  batch:
    what: the homes of the batch queue
    group: batch
    files: echo /srv/batch
    busy: true
    restore: last
    found: find /srv/batch/ -path /srv/batch/.grid -prune -o ! -type d -print | grep -q .
    keep: test ! -e /srv/batch || find /srv/batch/ -path /srv/batch/.grid -prune -o ! -type d -print0
    room: /srv/batch
  overflow:
    what: the hours in other clouds
    group: overflow
    files: hours.sh dump
    restore: last
    load: hours.sh load
    # Without them, a new controller would spend the month's hours a second time.
    follows: batch
    room: /var/lib/b2ct-overflow
