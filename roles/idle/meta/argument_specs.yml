---
argument_specs:
  main:
    short_description: Idle virtual machines make room, and those that were off for long get their updates
    description:
      - Installs a timer that runs together with oned. It tells the owners of idle machines, and undeploys these after a grace period.
      - It can wake machines that were off for long, and put them back.
    options:
      idle_site:
        type: str
        description: Name of the cloud in the subject of mails.
      idle_action:
        type: str
        choices: [report, tell, undeploy]
        description: Whether idle machines are only reported, their owners told, or the machines also undeployed.
      idle_days:
        type: float
        description: Days without a busy hour after which a machine is idle.
      idle_grace_days:
        type: float
        description: Days between the mail and undeploying.
      idle_cpu_percent:
        type: int
        description: An hour is busy with more than this share of one processor.
      idle_network_per_hour:
        type: int
        description: An hour is also busy with more bytes of traffic than this.
      idle_keep_free_percent:
        type: int
        description: Share of the front-end's file system that undeployed disks leave free.
      idle_mail:
        type: dict
        description: C(server) with its port, C(sender) and C(tls); optionally C(user), and the C(domain) of users without an address.
      idle_mail_password:
        type: str
        no_log: true
        description: Password of the mail server's user.
      idle_wake:
        type: dict
        description: C(after_days), C(minutes), C(at_once), and C(window) as its first minute of the day and its length. If empty, nothing is woken.
      idle_opportunistic_workers:
        type: list
        elements: str
        description: Users of OpenNebula whose machines give way to one that is woken.
      idle_store:
        type: str
        description: The measurements of the role C(usage).
      idle_endpoint:
        type: str
        description: Address of OpenNebula's XML-RPC interface.
      idle_auth_file:
        type: str
        description: File with oneadmin's login.
      idle_secure_logging:
        type: bool
        description: Hide the password from Ansible's output.
