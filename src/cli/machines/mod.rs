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
    /// TOML file that describes the cluster. docs/operations/tutorial.md has an example.
    description: PathBuf,
    /// Directory for the folders. A second run keeps the CA and the keys, and renews the certificates.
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
        print_line(format_args!("{path}: copy it to {}, and run its `install` as root", machine.address))?;
    }
    for cell in &description.cells {
        if let [machine] = cell.machines.as_slice() {
            print_note(format_args!(
                "playmark: warning: {machine} is the only machine of the cell {}, whose viewers get errors \
                 whenever it stops: add another one",
                cell.name
            ));
        }
    }
    if description.alerts.is_none() {
        print_line(format_args!("the description has no [alerts], so these machines notify no one"))?;
    }
    print_line(format_args!("{}: keep it secret, and copy it to no machine", authority.path.display()))?;
    Ok(())
}
