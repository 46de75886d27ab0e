---
- name: Look for a former dispatcher of workers
  b2ct.cloud.stat:
    path: /etc/systemd/system/b2ct-dispatcher.service
  register: __opennebula_frontend_dispatcher

# A leftover dispatcher would keep removing workers that are no longer opportunistic.
- name: Stop the former dispatcher
  b2ct.cloud.systemd_service:
    name: b2ct-dispatcher.service
    enabled: false
    state: stopped
  when: __opennebula_frontend_dispatcher.stat.exists
