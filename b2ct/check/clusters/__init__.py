"""Rules about what several nodes share: storage, the failover pair and the database."""
