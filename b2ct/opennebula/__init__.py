"""Operations on a running OpenNebula cloud, all through the same oned client."""
