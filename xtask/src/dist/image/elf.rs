//! Shared libraries of programs for Linux.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};

/// Returns whether a 64-bit little-endian ELF file needs shared libraries.
pub(in crate::dist) fn is_dynamic(file: &[u8]) -> bool {
    const PT_INTERP: u32 = 3;
    let u16_at = |at: usize| Some(u16::from_le_bytes(file.get(at..at + 2)?.try_into().ok()?));
    let u32_at = |at: usize| Some(u32::from_le_bytes(file.get(at..at + 4)?.try_into().ok()?));
    let program_headers = || {
        let start = usize::try_from(u32_at(32)?).ok()?;
        Some((start, usize::from(u16_at(54)?), usize::from(u16_at(56)?)))
    };
    program_headers().is_some_and(|(start, size, count)| {
        (0..count).any(|index| u32_at(start + index * size) == Some(PT_INTERP))
    })
}

/// Returns the absolute paths of the shared libraries of a program, and of its loader.
pub(super) fn libraries(program: &Path) -> anyhow::Result<Vec<String>> {
    let shown = program.display();
    let output = Command::new("ldd").arg(program).env("LC_ALL", "C").output().context("run ldd")?;
    let listing = String::from_utf8_lossy(&output.stdout);
    ensure!(
        output.status.success() && !listing.contains("not found"),
        "the shared libraries of {shown} are not on this machine: build a static program, or run \
         this where the program runs\n{listing}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    // `libc.so.6 => /lib/libc.so.6 (0x7f..)`, or `/lib64/ld-linux-x86-64.so.2 (0x7f..)`
    let paths = listing.lines().filter_map(|line| {
        line.split_whitespace().find(|word| word.starts_with('/')).map(str::to_owned)
    });
    Ok(paths.collect())
}

/// Returns the path in an image for one of these libraries. An image has no `ld.so.cache`, so all
/// except the loader go beside the C library, also those of a compiler in another directory.
pub(super) fn path_in_image(library: &str, libraries: &[String]) -> String {
    let directory = libraries.iter().find_map(|path| path.strip_suffix("/libc.so.6"));
    match (directory, library.rsplit_once('/')) {
        (Some(directory), Some((_, name))) if !name.starts_with("ld-") => {
            format!("{directory}/{name}")
        }
        _ => library.to_owned(),
    }
}
