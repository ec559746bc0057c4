//! The files for Prometheus, Grafana, systemd and nginx.
