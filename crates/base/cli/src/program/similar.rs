//! Suggests commands for an unknown name.

/// The largest Levenshtein distance of a suggestion, as in etcdctl.
const MAX_DISTANCE: usize = 2;

/// Returns the names that begin with the word, or differ from it in at most two characters. Letter
/// case does not matter.
pub fn similar_names(word: &str, names: impl Iterator<Item = &'static str>) -> Vec<&'static str> {
    let word = word.to_lowercase();
    let is_similar = |name: &&str| {
        let name = name.to_lowercase();
        name.starts_with(&word) || strsim::levenshtein(&word, &name) <= MAX_DISTANCE
    };
    names.filter(is_similar).collect()
}
