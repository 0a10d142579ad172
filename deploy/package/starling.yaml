# Settings of this Starling node. `man starling-node` lists the most common settings, and the manual's settings.md lists all.
# As it is, this file runs a single node that only programs on this machine can reach.
data_file_directories: [/var/lib/starling]

# For a cluster, do not start the node yet: `starling setup` writes this file and the certificates for all nodes. See
# procedures/closed-cluster.md in the manual, which is in /usr/share/doc/starling/docs/manual. By hand, begin with these:
# cluster_name: production
# listen_address: 10.0.0.2
# seeds: [10.0.0.1]
