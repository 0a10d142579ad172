"""Round trips: generated tables go through COPY, migrate, restore and DESCRIBE, and must come back the same."""
