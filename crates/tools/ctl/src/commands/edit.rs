//! `edit`: changes a value in an editor.
//!
//! The guarantee: it replaces only the version that it has shown, and deletes the file with the
//! typed text only after the cluster has stored that text.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::{Command as Process, ExitStatus};

use bytes::Bytes;
use pintle_proto::etcdserverpb::PutRequest;
use pintle_proto::mvccpb::KeyValue;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use super::put::put_if;
use super::{Command, KEY_VALUE};
use crate::setup::{at, shell_word};
use crate::{Context, Error, Report};

/// `edit`.
pub(super) const COMMAND: Command = Command {
    usage: "edit <key>",
    short: "Changes a value in your editor, unless somebody else changes it meanwhile",
    long: "Opens a value in $VISUAL, $EDITOR or vi, and saves it unless somebody else has changed \
           the key.\nThe key keeps its lease. A value without a final line break gets none from \
           the editor.\nIf the text cannot be saved, it stays in a file. The editor must wait for \
           you, as in `code --wait`.",
    group: KEY_VALUE,
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let arguments = context.arguments();
    let key = arguments.bytes(0).filter(|key| !key.is_empty() && arguments.words.len() == 1);
    let key =
        Bytes::from(key.ok_or_else(|| Error::bad_arguments("edit needs one argument: the key"))?);
    let old = context.client().await?.get(key.clone()).await?.kvs.pop().unwrap_or_default();
    let name = Path::new(OsStr::from_bytes(&key));
    let mut builder = tempfile::Builder::new();
    let suffix = suffix(name);
    let file = builder.prefix("pintle-edit-").suffix(&suffix).disable_cleanup(true).tempfile();
    let path = file.map_err(at(&std::env::temp_dir()))?.path().to_owned();
    std::fs::write(&path, &old.value).map_err(at(&path))?;

    let status = run_editor(context, &path)?;
    let mut text = std::fs::read(&path).map_err(at(&path))?;
    if !old.value.ends_with(b"\n") {
        text.pop_if(|byte| *byte == b'\n');
    }
    let is_changed = text != old.value;
    let saved = match status.success() {
        false => Err(Error::failed(format!("the editor has ended with {status}"))),
        true if is_changed => save(context, key.clone(), text, &old).await,
        true => Ok(old.mod_revision),
    };
    if let (Err(error), true) = (&saved, is_changed) {
        let text = format!("{}. Your text is in {}", error.text, shell_word(&path));
        return Err(Error { text, ..error.clone() });
    }
    std::fs::remove_file(&path).map_err(at(&path))?;
    let json = json!({ "changed": is_changed, "revision": saved? });
    let text = if is_changed { "OK\n" } else { "The value is unchanged.\n" };
    Report { text: text.to_owned(), json }.print(context)
}

/// Returns the extension of a key such as `web.yaml`, by which editors know the syntax.
fn suffix(key: &Path) -> String {
    let is_plain =
        |text: &&str| text.len() <= 8 && text.bytes().all(|it| it.is_ascii_alphanumeric());
    let extension = key.extension().and_then(OsStr::to_str).filter(is_plain);
    extension.map(|extension| format!(".{extension}")).unwrap_or_default()
}

/// Runs the editor through a shell as git does, since the variable may have arguments.
fn run_editor(context: &Context, path: &Path) -> Result<ExitStatus, Error> {
    let editor = context.variable("VISUAL").or_else(|| context.variable("EDITOR"));
    let mut script = editor.unwrap_or("vi".as_ref()).to_owned();
    script.push(" \"$@\"");
    // The terminal sends these signals to this process too, but they are meant for the editor.
    let _ignored = [signal(SignalKind::interrupt())?, signal(SignalKind::quit())?];
    let status = Process::new("/bin/sh").arg("-c").arg(script).arg("editor").arg(path).status();
    status.map_err(at(Path::new("/bin/sh")))
}

/// Stores a value in place of the old one, and returns its revision.
async fn save(
    context: &mut Context,
    key: Bytes,
    value: Vec<u8>,
    old: &KeyValue,
) -> Result<i64, Error> {
    if value.is_empty() {
        return Err(Error::failed("the text is empty; `pintle put KEY ''` stores an empty value"));
    }
    let put = PutRequest {
        key,
        value: value.into(),
        ignore_lease: old.lease != 0,
        ..PutRequest::default()
    };
    // The first client's connection may have ended while the editor was open.
    let reply = put_if(&context.client().await?, put, old.mod_revision).await?;
    let reply = reply.ok_or_else(|| {
        Error::key_condition("the key was changed or deleted meanwhile, so nothing was saved")
    })?;
    Ok(reply.header.unwrap_or_default().revision)
}
