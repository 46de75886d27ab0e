---
argument_specs:
  main:
    short_description: Undeploy idle VMs, and wake stopped VMs for updates
    description:
      - >-
        Installs a timer that runs alongside oned. It notifies the owners of idle VMs, and undeploys those VMs after a
        grace period.
      - It can also wake VMs that have been off for a long time, and then return them to their previous state.
    examples: |
      # Run the role usage first.
      - name: Report idle VMs
        hosts: control
        become: true
        vars:
          idle_action: report
          idle_days: 30
        roles:
          - b2ct.cloud.idle
    options:
      idle_site:
        type: str
        description: Name of the cloud in email subjects.
      idle_action:
        type: str
        choices: [report, tell, undeploy]
        description: Whether to only report idle VMs, also notify their owners, or also undeploy them.
      idle_days:
        type: float
        description: Days without a busy hour after which a VM is idle.
      idle_grace_days:
        type: float
        description: Days between the email and undeploying.
      idle_cpu_percent:
        type: int
        description: An hour counts as busy above this percentage of one CPU.
      idle_network_per_hour:
        type: int
        description: An hour also counts as busy above this many bytes of traffic.
      idle_keep_free_percent:
        type: int
        description: Percentage of the front-end's file system that must stay free when undeploying disks.
      idle_mail:
        type: dict
        description: >-
          Mail settings, with C(server) and its port, C(sender) and C(tls). Optionally C(user), and the C(domain) for
          users without an email address.
      idle_mail_password:
        type: str
        no_log: true
        description: Password of the mail server account.
      idle_wake:
        type: dict
        description: >-
          Wake settings, with C(after_days), C(minutes), C(at_once) and C(window), given as its first minute of the day
          and its length. If empty, no VM is woken.
      idle_opportunistic_workers:
        type: list
        elements: str
        description: OpenNebula users whose VMs are preempted for a woken VM.
      idle_store:
        type: str
        description: Measurement database of the C(usage) role.
      idle_endpoint:
        type: str
        description: URL of the OpenNebula XML-RPC API.
      idle_auth_file:
        type: str
        description: File with oneadmin's credentials.
      idle_secure_logging:
        type: bool
        description: Whether to hide the password in Ansible's output.
