//! The few parts of the documents of S3 and Azure that are read without `object_store`.

use object_store::path::Path;

/// Returns the text of the first element with this name.
pub(crate) fn xml_field<'a>(document: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = document.split_once(&format!("<{name}>"))?;
    Some(rest.split_once(&format!("</{name}>"))?.0)
}

/// Checks a page of a listing. `object_store` takes any other document for an empty listing, and a
/// page without a token for the last one.
pub(crate) fn check_listing(page: &str) -> Result<(), &'static str> {
    let is_truncated = xml_field(page, "IsTruncated") == Some("true");
    if !page.contains("ListBucketResult") && !page.contains("EnumerationResults") {
        Err("the reply is not a listing")
    } else if is_truncated && xml_field(page, "NextContinuationToken").is_none_or(str::is_empty) {
        Err("the listing is cut off without a token: the store must support ListObjectsV2")
    } else {
        Ok(())
    }
}

/// Returns a listing without the objects whose names `object_store` refuses, such as `a//b`. One of
/// them would fail the whole listing, and no member has written it.
pub(crate) fn without_stray_names(listing: &str) -> String {
    let (element, field) =
        if listing.contains("<Blobs>") { ("Blob", "Name") } else { ("Contents", "Key") };
    let (start, end) = (format!("<{element}>"), format!("</{element}>"));
    let pieces = listing.split_inclusive(&end).map(|piece| match piece.split_once(&start) {
        Some((before, object)) if xml_field(object, field).is_some_and(is_stray) => before,
        _ => piece,
    });
    pieces.collect()
}

fn is_stray(escaped_name: &str) -> bool {
    let mut references = escaped_name.split("&#").skip(1).filter_map(|rest| {
        let (number, _) = rest.split_once(';')?;
        number.strip_prefix('x').map_or(number.parse(), |hex| u8::from_str_radix(hex, 16)).ok()
    });
    references.any(|byte| byte.is_ascii_control()) || Path::parse(escaped_name).is_err()
}

#[cfg(test)]
mod tests {
    use super::check_listing;

    #[test]
    fn only_a_whole_listing_or_one_that_goes_on_is_accepted() {
        let cut = "<ListBucketResult><IsTruncated>true</IsTruncated>";
        let with_token = format!("{cut}<NextContinuationToken>a</NextContinuationToken>");
        let pages = ["<ListBucketResult/>", "<EnumerationResults/>", &with_token, cut, "<html/>"];
        assert_eq!(pages.map(|page| check_listing(page).is_ok()), [true, true, true, false, false]);
    }
}
