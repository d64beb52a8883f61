use super::AuthError;
use super::list::List;
use super::members::Members;
use crate::json;

/// The patterns of keys that a role may read and write. A pattern is a key, or a prefix that ends
/// with `*`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Permissions {
    pub(super) read: List,
    pub(super) write: List,
}

impl Permissions {
    /// Returns the permissions for all keys.
    pub(super) fn all() -> Self {
        Self { read: List::of("/*"), write: List::of("/*") }
    }

    pub(super) fn from_members(members: &Members<'_>) -> Result<Self, AuthError> {
        let patterns = members.object("kv")?;
        Ok(Self { read: patterns.list("read")?, write: patterns.list("write")? })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.read.is_empty() && self.write.is_empty()
    }

    /// Returns the permissions with more patterns, which must be new.
    pub(super) fn grant(&self, added: &Self) -> Result<Self, AuthError> {
        let duplicate_read = |pattern: &str| AuthError::DuplicateRead(pattern.to_owned());
        let duplicate_write = |pattern: &str| AuthError::DuplicateWrite(pattern.to_owned());
        Ok(Self {
            read: self.read.with(&added.read).map_err(duplicate_read)?,
            write: self.write.with(&added.write).map_err(duplicate_write)?,
        })
    }

    /// Returns the permissions without some patterns. Unknown ones are ignored.
    pub(super) fn revoke(&self, removed: &Self) -> Self {
        Self {
            read: self.read.without(&removed.read).0,
            write: self.write.without(&removed.write).0,
        }
    }

    /// Returns true if a pattern matches the key. With `is_recursive`, only prefixes count.
    pub(super) fn allow(&self, key: &str, is_write: bool, is_recursive: bool) -> bool {
        let patterns = if is_write { &self.write } else { &self.read };
        patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => key.starts_with(prefix),
            // The root has an empty key. An empty pattern must not match it.
            None => !is_recursive && !pattern.is_empty() && key == pattern,
        })
    }

    /// Appends the permissions as a member of a JSON object.
    pub(super) fn write(&self, name: &str, out: &mut Vec<u8>) {
        json::write_name(out, name);
        out.push(b'{');
        json::write_name(out, "kv");
        out.push(b'{');
        self.read.write("read", out);
        self.write.write("write", out);
        out.extend_from_slice(b"}}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_keys_or_prefixes() {
        for (pattern, key, is_allowed, is_allowed_recursively) in [
            ("/a", "/a", true, false),
            ("/a", "/a/", false, false),
            ("/a", "/ab", false, false),
            ("/a*", "/ab", true, true),
            ("/a/*", "/a", false, false),
            ("/a/*", "/a/", true, true),
            ("/a*b", "/a*b", true, false),
            ("/a*b", "/axb", false, false),
            ("*", "", true, true),
            ("", "", false, false),
        ] {
            let permissions = Permissions { read: List::of(pattern), write: List::default() };
            let case = format!("{pattern} {key}");
            assert_eq!(permissions.allow(key, false, false), is_allowed, "{case}");
            assert_eq!(permissions.allow(key, false, true), is_allowed_recursively, "{case}");
            assert!(!permissions.allow(key, true, false), "{case}");
        }
    }
}
