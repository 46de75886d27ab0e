"""Resource usage of a site's VMs, as accounted on the front-end."""
