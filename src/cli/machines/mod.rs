//! `playmark generate machines`: writes a complete folder for each machine of a cluster.
//!
//! The only stateful folder in the output is `authority`, which holds the CA, the token secret and
//! the keys, and whose files are created once. Every run regenerates the machines' folders from
//! those files and the description, so the same command adds a machine, changes a setting or renews
//! certificates.

mod authority;
mod description;
mod folder;
mod monitoring;

use std::path::PathBuf;

use anyhow::Context;
use clap::Args;

use self::{authority::Authority, description::Description, folder::Folder};
use super::{
    Failure,
    output::{print_line, print_note},
};

#[derive(Args, Debug)]
pub(super) struct MachinesFlags {
    /// TOML file describing the cluster. See docs/operations/tutorial.md for an example.
    description: PathBuf,
    /// Output directory. Rerunning renews the certificates but keeps the CA and keys.
    #[arg(long)]
    out: PathBuf,
}

pub(super) fn run(MachinesFlags { description: file, out }: &MachinesFlags) -> Result<(), Failure> {
    let description =
        Description::read(file).with_context(|| file.display().to_string()).map_err(Failure::Usage)?;
    let authority = Authority::open(&out.join(authority::FOLDER), &description.cluster)?;
    for machine in &description.machines {
        let folder = Folder { path: out.join(machine.name.name()), machine, description: &description };
        folder.write(&authority)?;
        let path = folder.path.display();
        print_line(format_args!("{path}: copy it to {} and run its `install` as root", machine.address))?;
    }
    for cell in &description.cells {
        if let [machine] = cell.machines.as_slice() {
            print_note(format_args!(
                "playmark: warning: {machine} is the only machine in cell {}, so viewers will get errors \
                 whenever it is down: add another",
                cell.name
            ));
        }
    }
    if description.alerts.is_none() {
        print_line(format_args!("the description has no [alerts] section, so no one will be notified"))?;
    }
    print_line(format_args!(
        "{}: keep it secret and do not copy it to any machine",
        authority.path.display()
    ))?;
    Ok(())
}
