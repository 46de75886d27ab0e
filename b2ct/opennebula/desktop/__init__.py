"""Import VMs from desktop hypervisors into the cloud, and export VMs for them."""
