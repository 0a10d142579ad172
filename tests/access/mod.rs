//! Who may connect and log in, and what the node keeps secret.
