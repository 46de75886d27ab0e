---
- name: Set the proxy, the certificate authorities and the mirror
  b2ct.cloud.package_access:
    proxy: "{{ base_proxy }}"
    direct: "{{ base_proxy_direct }}"
    trust: "{{ base_trust }}"
    mirror: "{{ base_mirror }}"
    packages: "{{ base_packages }}"
  register: __base_access
