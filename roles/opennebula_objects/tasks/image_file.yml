---
- name: Refuse an image whose file is missing
  ansible.builtin.assert:
    that: __opennebula_objects_image.file is defined
    quiet: true
    fail_msg: >-
      OpenNebula does not have the image {{ __opennebula_objects_image.name }} yet, and its cloud image is not on this workstation.
      {% if __opennebula_objects_image.cloud_image | default('') == 'worker' %}
      Build it with: b2ct image build SITE --worker
      {% elif __opennebula_objects_image.cloud_image | default('') is match('.+-[0-9]{8}-[0-9a-f]{12}$') %}
      Import it from its publisher's address, or from a copy of that folder: b2ct image import FOLDER SITE --cloud
      {% else %}
      Download it with: b2ct base fetch {{ __opennebula_objects_image.cloud_image | default('') }},
      or without internet add the file: b2ct base add FILE --id {{ __opennebula_objects_image.cloud_image | default('') }}
      {% endif %}

# OpenNebula imports files from /var/tmp, and by default from no other folder of the front-end (SAFE_DIRS).
- name: Create a folder for the copy of the file
  ansible.builtin.tempfile:
    path: "{{ opennebula_objects_copy_folder }}"
    prefix: b2ct-image.
    state: directory
  register: __opennebula_objects_folder

- name: Copy the file to the front-end and import it
  vars:
    __opennebula_objects_copy: "{{ __opennebula_objects_folder.path }}/{{ __opennebula_objects_image.sha256 }}"
  block:
    - name: Let oned read the folder
      ansible.builtin.file:
        path: "{{ __opennebula_objects_folder.path }}"
        state: directory
        owner: "{{ __opennebula_objects_login.stat.uid }}"
        mode: "0700"

    - name: Copy the file to the front-end
      ansible.builtin.copy:
        src: "{{ __opennebula_objects_image.file }}"
        dest: "{{ __opennebula_objects_copy }}"
        owner: "{{ __opennebula_objects_login.stat.uid }}"
        mode: "0600"

    - name: Compute the SHA256 of the copy
      ansible.builtin.stat:
        path: "{{ __opennebula_objects_copy }}"
        checksum_algorithm: sha256
      register: __opennebula_objects_copied

    - name: Refuse a file that has changed
      ansible.builtin.assert:
        that: __opennebula_objects_copied.stat.checksum == __opennebula_objects_image.sha256
        quiet: true
        fail_msg: >-
          {{ __opennebula_objects_image.file }} is not the expected file: its SHA256 on the front-end is
          {{ __opennebula_objects_copied.stat.checksum }}, expected is {{ __opennebula_objects_image.sha256 }}.
          Check the disks of the workstation and of the front-end, and run again

    # Owner, permissions and attributes are set later, together with those of the other images.
    - name: Import the image
      b2ct.cloud.opennebula_image:
        name: "{{ __opennebula_objects_image.name }}"
        datastore: "{{ __opennebula_objects_image.datastore | default(omit) }}"
        type: "{{ __opennebula_objects_image.type | default(omit) }}"
        path: "{{ __opennebula_objects_copy }}"
        template:
          B2CT_SHA256: "{{ __opennebula_objects_image.sha256 }}" # by which b2ct verify finds images that are revoked later
        wait_timeout: "{{ opennebula_objects_image_timeout }}"

  always:
    - name: Remove the copy
      ansible.builtin.file:
        path: "{{ __opennebula_objects_folder.path }}"
        state: absent
