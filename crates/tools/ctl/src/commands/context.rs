//! `context`: settings of clusters under a name.

use pintle_cli::FlagKind;
use serde_json::{Value, json};

use super::{Command, UTILITY};
use crate::contexts::{Contexts, Settings, is_setting, text_of};
use crate::global_flags::GLOBAL_FLAGS;
use crate::{Context, Error, Report};

/// `context`.
pub(super) const COMMAND: Command = Command {
    usage: "context <subcommand>",
    short: "Stores endpoints, certificates and other settings under a name",
    long: "Stores endpoints, certificates and other global flags under a name, for --context.
Flags and ETCDCTL_* variables win over them. Passwords are not stored.",
    group: UTILITY,
    commands: &[
        Command {
            usage: "set <name>",
            short: "Stores the global flags of this command; an empty value removes one",
            run: Some(|context| Box::pin(set(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "use <name>",
            short: "Selects the context for commands without --context and --endpoints",
            run: Some(|context| Box::pin(select(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "list",
            short: "Lists all contexts with their endpoints; * is the selected one",
            run: Some(|context| Box::pin(list(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "show <name>",
            short: "Prints the settings of a context",
            run: Some(|context| Box::pin(show(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "delete <name>",
            short: "Deletes a context",
            run: Some(|context| Box::pin(delete(context))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

async fn set(context: &mut Context) -> Result<(), Error> {
    let name = name(context)?;
    let mut contexts = Contexts::read(context)?;
    let given = given_settings(context)?;
    if given.is_empty() {
        return Err(Error::bad_arguments("nothing to store: add global flags such as --endpoints"));
    }
    let settings = contexts.contexts.entry(name.clone()).or_default();
    settings.extend(given);
    settings.retain(|_, value| !text_of(value).is_empty());
    contexts.write()?;
    context.write_line(format_args!("context {name} stored in {}", contexts.path()))
}

/// Returns the global flags of the command line. Paths are absolute.
fn given_settings(context: &mut Context) -> Result<Settings, Error> {
    let flags = context.flags();
    let mut settings = Settings::new();
    for flag in GLOBAL_FLAGS.iter().filter(|flag| is_setting(flag.name)) {
        let name = flag.name;
        if !flags.is_given(name) {
            continue;
        }
        let value = match flag.kind {
            FlagKind::List => flags.list(name).join(","),
            FlagKind::Path if flags.path(name).is_empty() => String::new(),
            FlagKind::Path => {
                let path = std::path::absolute(flags.path(name))?.into_os_string().into_string();
                path.map_err(|_| Error::bad_arguments(format!("--{name} is not valid UTF-8")))?
            }
            _ => {
                let found = flags.iter().find(|(other, _)| other.name == name);
                found.map(|(_, value)| value).unwrap_or_default()
            }
        };
        settings.insert(name.to_owned(), Value::String(value));
    }
    let user = flags.text("user").to_owned();
    let (user, has_password) = match user.split_once(':') {
        Some((user, _)) => (user, true),
        None => (user.as_str(), flags.is_given("password") || flags.is_given("auth-jwt-token")),
    };
    if let Some(stored) = settings.get_mut("user") {
        *stored = user.into();
    }
    if has_password {
        context.write_error_line(
            "passwords and tokens are not stored: give them with ETCDCTL_PASSWORD or \
             ETCDCTL_AUTH_JWT_TOKEN, or type the password when etcdctl asks for it",
        )?;
    }
    Ok(settings)
}

async fn select(context: &mut Context) -> Result<(), Error> {
    let name = name(context)?;
    let mut contexts = Contexts::read(context)?;
    contexts.get(&name)?;
    contexts.current = Some(name);
    contexts.write()
}

async fn list(context: &mut Context) -> Result<(), Error> {
    let contexts = Contexts::read(context)?;
    let mut text = String::new();
    for (name, settings) in &contexts.contexts {
        let mark = if contexts.current.as_ref() == Some(name) { '*' } else { ' ' };
        let address = settings.get("endpoints").or_else(|| settings.get("discovery-srv"));
        let address = address.map(text_of).unwrap_or_default();
        text += &format!("{}\n", format!("{mark} {name} {address}").trim_end());
    }
    let json = json!({ "current": contexts.current, "contexts": contexts.contexts });
    Report { text, json }.print(context)
}

async fn show(context: &mut Context) -> Result<(), Error> {
    let contexts = Contexts::read(context)?;
    let settings = contexts.get(&name(context)?)?;
    let lines = settings.iter().map(|(flag, value)| format!("{flag}: {}\n", text_of(value)));
    Report { text: lines.collect(), json: json!(settings) }.print(context)
}

async fn delete(context: &mut Context) -> Result<(), Error> {
    let name = name(context)?;
    let mut contexts = Contexts::read(context)?;
    contexts.get(&name)?;
    contexts.contexts.remove(&name);
    contexts.current.take_if(|current| *current == name);
    contexts.write()
}

/// Returns the name of the context, the only argument.
fn name(context: &Context) -> Result<String, Error> {
    match (context.arguments().text(0), context.arguments().words.len()) {
        (Some(name), 1) if !name.is_empty() => Ok(name.into_owned()),
        _ => Err(Error::bad_arguments("the command needs one argument: the name of a context")),
    }
}
