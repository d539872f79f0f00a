//! `playmark certs`: creates files for mutual TLS, which operators copy to the nodes.

use playmark_transport::certs::{self, CertsError};
use playmark_util::clock::Clock;

use super::{CertsCommand, Failure, output::print_line};

pub(super) fn run(command: CertsCommand) -> Result<(), Failure> {
    match command {
        CertsCommand::Ca { cluster, out } => {
            let files = certs::make_ca(&cluster, &out, Clock::wall()).map_err(to_failure)?;
            print_line(format_args!("created {}: copy it to every node", files.certificate.display()))?;
            print_line(format_args!(
                "created {}: keep it secret and do not copy it to any node",
                files.key.display()
            ))?;
            print_line(format_args!(
                "created {}: keep it secret and copy it to every node",
                files.secret.display()
            ))?;
        }
        CertsCommand::Node { ca, name, region, cluster, out } => {
            let files = certs::make_node(&ca, &name, &region, cluster.as_deref(), &out, Clock::wall())
                .map_err(to_failure)?;
            print_line(format_args!("created {} for {}", files.certificate.display(), files.name))?;
            print_line(format_args!("created {}: copy it to this node only", files.key.display()))?;
        }
        CertsCommand::Region { ca, region, cluster, out } => {
            let files = certs::make_region(&ca, &region, cluster.as_deref(), &out, Clock::wall())
                .map_err(to_failure)?;
            print_line(format_args!("created {} for {}", files.certificate.display(), files.name))?;
            print_line(format_args!("created {}: copy it to this region's nodes only", files.key.display()))?;
        }
    }
    Ok(())
}

pub(super) fn to_failure(error: CertsError) -> Failure {
    match error {
        CertsError::Name(_) | CertsError::Exists { .. } | CertsError::InvalidCa { .. } => {
            Failure::usage(error)
        }
        CertsError::Io { .. } | CertsError::Generate(_) => Failure::from(error),
    }
}
