//! The files of a machine for Prometheus, its blackbox exporter, and Alertmanager.
//!
//! Each machine watches all machines, so that the loss of any one is noticed. The Alertmanagers form a cluster,
//! which sends one notification for the equal alerts of all machines.

use serde_json::{Value, json};

use super::{
    authority::Authority,
    description::{Alerts, Machine},
    folder::{ADMIN_PORT, BALANCER_PORT, Folder, read, socket},
};

const PROMETHEUS_PORT: u16 = 9090;
const ALERTMANAGER_PORT: u16 = 9093;
const GOSSIP_PORT: u16 = 9094;

/// On loopback, because the blackbox exporter sends a request to any address that its client names.
const PROBER: &str = "127.0.0.1:9115";

impl Folder<'_> {
    pub(super) fn write_monitoring(&self, authority: &Authority) -> anyhow::Result<()> {
        self.write_file("prometheus/prometheus.yml", self.prometheus_configuration())?;
        self.write_file("prometheus/alerts.yaml", include_str!("../../../cluster/deploy/helm/alerts.yaml"))?;
        self.write_file("prometheus/playmark.key", read(&authority.path.join("prometheus.key"))?)?;
        let listen = socket(self.machine, PROMETHEUS_PORT);
        self.write_service("prometheus", &format!("prometheus --web.listen-address={listen}"))?;
        if self.description.load_balancer.is_some() {
            self.write_file("probe/blackbox.yml", include_str!("blackbox.yml"))?;
            // Debian's ARGS already name that file, and the program rejects a repeated flag.
            self.write_service(
                "probe",
                &format!("prometheus-blackbox-exporter --web.listen-address={PROBER}"),
            )?;
        }
        if let Some(alerts) = &self.description.alerts {
            self.write_alertmanager(alerts)?;
        }
        Ok(())
    }

    fn prometheus_configuration(&self) -> String {
        let mut nodes = Vec::new();
        let mut load_balancers = Vec::new();
        let mut alertmanagers = Vec::new();
        let mut services = Vec::new();
        for machine in &self.description.machines {
            nodes.push(target(machine, ADMIN_PORT));
            services.push(service_target(machine, &socket(machine, PROMETHEUS_PORT), "prometheus"));
            if self.description.load_balancer.is_some() {
                load_balancers.push(target(machine, BALANCER_PORT));
            }
            if self.description.alerts.is_some() {
                let address = socket(machine, ALERTMANAGER_PORT);
                alertmanagers.push(json!({ "targets": [address] }));
                services.push(service_target(machine, &address, "prometheus-alertmanager"));
            }
        }
        if self.description.load_balancer.is_some() {
            services.push(service_target(self.machine, PROBER, "prometheus-blackbox-exporter"));
        }
        include_str!("prometheus.yml")
            .replace("{nodes}", &Value::from(nodes).to_string())
            .replace("{load_balancers}", &Value::from(load_balancers).to_string())
            .replace("{alertmanagers}", &Value::from(alertmanagers).to_string())
            .replace("{services}", &Value::from(services).to_string())
            .replace("{prober}", PROBER)
    }

    fn write_alertmanager(&self, Alerts { alertmanager_config }: &Alerts) -> anyhow::Result<()> {
        self.write_file("alertmanager/alertmanager.yml", self.read_input(alertmanager_config)?)?;
        let mut words = vec![
            "prometheus-alertmanager".to_owned(),
            format!("--web.listen-address={}", socket(self.machine, ALERTMANAGER_PORT)),
            format!("--cluster.listen-address={}", socket(self.machine, GOSSIP_PORT)),
        ];
        for other in self.description.machines.iter().filter(|other| other.name != self.machine.name) {
            words.push(format!("--cluster.peer={}", socket(other, GOSSIP_PORT)));
        }
        self.write_service("alertmanager", &words.join(" "))
    }

    /// Writes the addition to a unit of Debian, which would otherwise listen on all addresses.
    fn write_service(&self, part: &str, command: &str) -> anyhow::Result<()> {
        let text = include_str!("service.conf").replace("{command}", command);
        self.write_file(&format!("{part}/playmark.conf"), text)
    }
}

/// An entry of `static_configs`. Alerts show its label `instance`.
fn target(machine: &Machine, port: u16) -> Value {
    json!({ "targets": [socket(machine, port)], "labels": { "instance": machine.name.name() } })
}

/// An entry of `static_configs` for a monitoring service, labelled with the name of its unit.
fn service_target(machine: &Machine, address: &str, service: &str) -> Value {
    json!({ "targets": [address], "labels": { "instance": machine.name.name(), "service": service } })
}
