//! The arguments of commands that take a fixed number of them.

use pintle_cli::program::Arguments;

use crate::Error;

/// Returns the arguments if there are exactly `N`, and otherwise an error with this text.
pub(super) fn exactly<const N: usize>(
    arguments: &Arguments,
    error: &str,
) -> Result<[String; N], Error> {
    crate::input::check_utf8(arguments)?;
    let words = arguments.words.iter().map(|word| word.to_string_lossy().into_owned());
    words.collect::<Vec<_>>().try_into().map_err(|_| Error::bad_arguments(error))
}
