//! An exit code of 0 means that the command did its work, even if nodes die or stand behind a load balancer.
