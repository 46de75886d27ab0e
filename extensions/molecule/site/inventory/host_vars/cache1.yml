---
# Containers take packages from where their image does, and see the host's CPU.
precheck_repositories: []
precheck_names: []
precheck_virtualization: false
# The volume of the cache, small enough to be filled in a test.
test_options: ["--tmpfs=/var/spool/squid:size=1536m,mode=0755", --security-opt=unmask=/proc/sys]
