//! Finds the name that was probably meant.

/// Returns the item with the most similar name in any letter case, if it is similar enough for a
/// typing error. Two swapped characters count as one error.
pub fn most_similar<'a, T>(word: &str, known: impl Iterator<Item = (&'a str, T)>) -> Option<T> {
    let word = word.to_ascii_lowercase();
    let rated =
        known.map(|(name, item)| (strsim::osa_distance(&word, &name.to_ascii_lowercase()), item));
    let (distance, item) = rated.min_by_key(|(distance, _)| *distance)?;
    (distance <= 1 + word.len() / 8 && distance < word.len()).then_some(item)
}

/// Returns a line that suggests the most similar name, to be added to an error text. Returns an
/// empty text if there is none.
pub fn did_you_mean<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> String {
    let similar = most_similar(word, known.map(|name| (name, name)));
    similar.map(|name| format!("\nDid you mean {name}?")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::most_similar;

    #[test]
    fn finds_the_name_behind_a_typing_error() {
        let names = ["endpoints", "listen-addr", "data-dir"];
        let find = |word| most_similar(word, names.iter().map(|name| (*name, *name)));
        assert_eq!(find("endpoint"), Some("endpoints"));
        assert_eq!(find("Lsiten-addr"), Some("listen-addr"));
        assert_eq!(find("nonsense"), None);
        assert_eq!(most_similar("x", std::iter::empty::<(&str, ())>()), None);
    }
}
