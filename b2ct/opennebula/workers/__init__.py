"""The cloud from the viewpoint of an organisation that starts worker VMs in it."""
