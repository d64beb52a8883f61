//! The clients that the next step of a rotation would lock out. The members see their certificates.

use pintle_diagnose::certificates_in_use;

use crate::setup::authority::read_certificate;
use crate::setup::cluster;
use crate::setup::folder::{CLIENT_CA, Folder, host_user};
use crate::setup::register::Kind;
use crate::{Context, Error};

/// Returns a problem for each client that is connected with old files, and for each member that
/// may hide one. Warns of those that were connected lately, and of members that cannot tell.
pub(super) async fn find(context: &mut Context, folder: &Folder) -> Result<Vec<String>, Error> {
    let (mut problems, mut reports) = (Vec::new(), Vec::new());
    for host in folder.hosts()? {
        let name = &host.name;
        match cluster::report(folder, &host).await {
            Ok(Some(report)) => {
                if report.unlisted_connections > 0 {
                    problems.push(format!("{name} has too many clients to list them all"));
                }
                reports.push(report);
            }
            Ok(None) => context.write_error_line(format_args!(
                "Warning: {name} runs etcd or an older pintle, so its clients are not checked."
            ))?,
            Err(error) => {
                problems.push(format!("{name} does not list its clients: {}", error.text))
            }
        }
    }
    let new_issuer = read_certificate(&folder.authority_path(CLIENT_CA))?.common_name;
    let (host_users, host_serials) = hosts(folder)?;
    for certificate in certificates_in_use(reports.iter()) {
        let is_of_host = host_users.contains(&certificate.name)
            || host_serials.iter().any(|serial| *serial == certificate.serial);
        if certificate.issuer == new_issuer || is_of_host {
            continue;
        }
        // The certificate of a client of the gateway has no name.
        let holder = folder.register.holder_of(&certificate.serial);
        let name = holder.map_or(&certificate.name, |holder| &holder.name);
        let client = format!("{name:?} at {}", certificate.address);
        if certificate.connections > 0 {
            problems.push(format!("{client} is connected with its old files"));
        } else {
            context.write_error_line(format_args!(
                "Warning: {client} has used its old files in the last ten minutes."
            ))?;
        }
    }
    if !problems.is_empty() {
        problems.push("to lock such clients out, as after a theft, add --force".to_owned());
    }
    Ok(problems)
}

/// Returns the users and the serial numbers of the hosts, which get their keys in the next step.
fn hosts(folder: &Folder) -> Result<(Vec<String>, Vec<Vec<u8>>), Error> {
    let mut files = folder.certificates()?;
    files.retain(|file| file.holder.kind == Kind::Host);
    let users = files.iter().map(|file| host_user(&file.holder.name)).collect();
    // In a folder without a register, the hosts log in as root.
    let certificates = files.iter().flat_map(|file| read_certificate(&file.path));
    Ok((users, certificates.map(|it| it.serial).collect()))
}
