"""Install servers through their BMCs, with Redfish and a virtual CD."""
