//! Finds the name that was probably meant.

/// Two swapped characters count as one typing error.
const SWAP_COST: usize = 1;

/// Returns the item with the most similar name in any letter case, if it is similar enough for a
/// typing error.
pub fn most_similar<'a, T>(word: &str, known: impl Iterator<Item = (&'a str, T)>) -> Option<T> {
    let word = word.to_ascii_lowercase();
    let rated = known
        .map(|(name, item)| (edit_distance(&word, &name.to_ascii_lowercase(), SWAP_COST), item));
    let (distance, item) = rated.min_by_key(|(distance, _)| *distance)?;
    (distance <= 1 + word.len() / 8 && distance < word.len()).then_some(item)
}

/// Returns a line that suggests the most similar name, to be added to an error text. Returns an
/// empty text if there is none.
pub fn did_you_mean<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> String {
    let similar = most_similar(word, known.map(|name| (name, name)));
    similar.map(|name| format!("\nDid you mean {name}?")).unwrap_or_default()
}

/// Returns the number of characters to add, remove, replace or swap with the next one (the
/// restricted Damerau-Levenshtein distance). A swap counts as `swap_cost` edits.
pub(crate) fn edit_distance(one: &str, other: &str, swap_cost: usize) -> usize {
    let (one, other): (Vec<_>, Vec<_>) = (one.chars().collect(), other.chars().collect());
    let mut rows: Vec<Vec<usize>> = vec![(0..=other.len()).collect()];
    for i in 1..=one.len() {
        let mut row = vec![i];
        for j in 1..=other.len() {
            let replaced = rows[i - 1][j - 1] + usize::from(one[i - 1] != other[j - 1]);
            let mut least = replaced.min(rows[i - 1][j] + 1).min(row[j - 1] + 1);
            if i > 1 && j > 1 && one[i - 1] == other[j - 2] && one[i - 2] == other[j - 1] {
                least = least.min(rows[i - 2][j - 2] + swap_cost);
            }
            row.push(least);
        }
        rows.push(row);
    }
    rows[one.len()][other.len()]
}

#[cfg(test)]
mod tests {
    use super::{edit_distance, most_similar};

    #[test]
    fn finds_the_name_behind_a_typing_error() {
        let names = ["endpoints", "listen-addr", "data-dir"];
        let find = |word| most_similar(word, names.iter().map(|name| (*name, *name)));
        assert_eq!(find("endpoint"), Some("endpoints"));
        assert_eq!(find("Lsiten-addr"), Some("listen-addr"));
        assert_eq!(find("nonsense"), None);
        assert_eq!(most_similar("x", std::iter::empty::<(&str, ())>()), None);
    }

    #[test]
    fn a_swap_has_the_given_cost() {
        assert_eq!(edit_distance("wtach", "watch", 1), 1);
        assert_eq!(edit_distance("wtach", "watch", 2), 2);
        assert_eq!(edit_distance("kitten", "sitting", 2), 3);
    }
}
