---
__lvs_packages: [keepalived, ipvsadm, nftables]
__lvs_program: /usr/sbin/keepalived
__lvs_mark: /usr/libexec/keepalived/b2ct-lvs-mark
__lvs_drop_in: /etc/systemd/system/keepalived.service.d/b2ct.conf
__lvs_unit: b2ct-lvs-held.service
# Label of the VIPs on lo, by which obsolete ones are found.
__lvs_label: lo:b2ct
__lvs_modules: >-
  {{ ['ip_vs'] + (lvs_services | map(attribute='scheduler') | unique | sort | map('regex_replace', '^', 'ip_vs_') | list) }}
__lvs_deployed_marks: "{{ __lvs_deployed.results | default([]) | map(attribute='lvs_marks', default={}) | select | first | default({}) }}"
__lvs_services: "{{ lvs_services | b2ct.cloud.keep_order(__lvs_deployed_marks, 'name', 'mark') }}"
# Both directors must exchange connections on the same network. At a site, it is that of the first service.
__lvs_sync_instance: "{{ (lvs_instances | selectattr('name', 'eq', __lvs_services[0].instance) if lvs_directors else lvs_instances) | first }}"
