//! Disk space comes back after DROP, TRUNCATE, range movements and deletions.
