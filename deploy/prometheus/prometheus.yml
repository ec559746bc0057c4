# Scrapes two clusters; keep the job that fits. The rules and the dashboard expect one job for each
# cluster, with a name that starts with "causet".
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # List every node. Behind a load balancer, the series of the nodes would be mixed.
  - job_name: causet
    static_configs:
      - targets: ["192.0.2.1:8090", "192.0.2.2:8090", "192.0.2.3:8090"]

  # A cluster with HTTPS and tokens. The two paths are relative to this file. To create the token:
  #   causet token add prometheus --monitor --tokens-file tokens > causet-token
  - job_name: causet-secure
    scheme: https
    tls_config:
      ca_file: causet-ca.pem
    authorization:
      credentials_file: causet-token
    static_configs:
      - targets: ["db1.example.com:8090", "db2.example.com:8090", "db3.example.com:8090"]
