# A Prometheus configuration for a cluster with TLS and logins. The manual's monitoring.md says how to create the role.
# Copy alerts.yaml, the cluster's ca.crt and a file with the role's password into the directory of this file.
rule_files: [alerts.yaml]
scrape_configs:
  # The alert rules expect this name.
  - job_name: starling
    scheme: https
    tls_config: {ca_file: ca.crt}
    basic_auth: {username: prometheus, password_file: starling-password}
    static_configs:
      - targets: ['10.0.0.1:9180', '10.0.0.2:9180', '10.0.0.3:9180']
