//! The texts of the licenses of components, which must accompany them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::components::Component;

/// The place of the texts below `/usr`, in packages and images.
pub(super) const FILE: &str = "share/doc/pintle/third-party-licenses.txt";

/// Returns the license files of a crate. One that wraps a C library has more beside its sources.
pub(super) fn of_crate(name: &str, directory: &Path) -> anyhow::Result<Vec<String>> {
    let mut texts = Vec::new();
    collect(directory, name.ends_with("-sys"), &mut texts)?;
    Ok(texts)
}

fn collect(directory: &Path, is_recursive: bool, texts: &mut Vec<String>) -> anyhow::Result<()> {
    let paths = fs::read_dir(directory)?.map(|entry| entry.map(|entry| entry.path()));
    for path in paths.collect::<Result<BTreeSet<_>, _>>()? {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
        let is_license =
            ["LICENSE", "LICENCE", "COPYING", "NOTICE"].iter().any(|it| name.starts_with(it));
        if path.is_dir() && (is_recursive || is_license) {
            collect(&path, true, texts)?;
        } else if is_license {
            texts.push(String::from_utf8_lossy(&fs::read(path)?).into_owned());
        }
    }
    Ok(())
}

/// Returns the licenses of all components of others. Equal texts are there once.
pub(super) fn text(components: &[Component]) -> String {
    let mut texts = Vec::<(String, BTreeSet<String>)>::new();
    for component in components.iter().filter(|component| component.purl.is_some()) {
        let mut own: Vec<_> = component.license_texts.iter().map(|it| it.trim().into()).collect();
        if own.is_empty() {
            let license = component.license.as_deref().unwrap_or("none");
            own.push(format!("These come without a license file, and declare: {license}"));
        }
        for text in own {
            let user = format!("{} {}", component.name, component.version);
            match texts.iter_mut().find(|(other, _)| *other == text) {
                Some((_, users)) => drop(users.insert(user)),
                None => texts.push((text, BTreeSet::from([user]))),
            }
        }
    }
    let sections = texts.into_iter().map(|(text, users)| {
        let line = "=".repeat(80);
        format!("{line}\n{}\n{line}\n\n{text}\n\n", Vec::from_iter(users).join(", "))
    });
    sections.collect()
}
