"""Install servers through their management boards, with Redfish and a virtual CD."""
