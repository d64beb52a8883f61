//! The file of `AWS_SHARED_CREDENTIALS_FILE`, with the keys of one or more profiles.

use object_store::aws::AmazonS3ConfigKey as Key;
use pintle_goformat::FileText;

const NAMES: [(&str, Key); 3] = [
    ("aws_access_key_id", Key::AccessKeyId),
    ("aws_secret_access_key", Key::SecretAccessKey),
    ("aws_session_token", Key::Token),
];

/// Returns the options of the client for a profile. No error quotes the file.
pub(crate) fn read(path: &str, profile: &str) -> Result<Vec<(Key, String)>, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("cannot read {path}: {error}"))?;
    let login = parse(&FileText::decode(&bytes).text, profile);
    match NAMES[..2].iter().find(|(_, key)| login.iter().all(|(found, _)| found != key)) {
        Some((name, _)) => Err(format!("{path} has no {name} for the profile {profile:?}")),
        None => Ok(login),
    }
}

fn parse(text: &str, profile: &str) -> Vec<(Key, String)> {
    let (mut login, mut is_wanted) = (Vec::new(), false);
    for line in text.split(['\n', '\r']).map(str::trim) {
        if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_wanted = section.trim() == profile;
        } else if let Some((name, value)) = line.split_once('=').filter(|_| is_wanted) {
            let key = NAMES.iter().find(|(known, _)| name.trim().eq_ignore_ascii_case(known));
            // A comment may follow the value, which has no spaces.
            let value = value.split_whitespace().next().map(|it| it.trim_matches(['"', '\'']));
            login.extend(key.zip(value).map(|((_, key), value)| (*key, value.to_owned())));
        }
    }
    login
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_is_found_in_a_file_as_editors_save_it() {
        let text = "[other]\r\naws_access_key_id=x\r\n[ mine ] # a comment\r\n\
                    # aws_session_token = old\r\nAWS_ACCESS_KEY_ID = \"id\" ; a comment\r\n\
                    aws_secret_access_key=a+b=\r\naws_session_token =\r\n\
                    [last]\raws_access_key_id=y";
        let login = [(Key::AccessKeyId, "id".into()), (Key::SecretAccessKey, "a+b=".into())];
        assert_eq!(parse(text, "mine"), login);
        assert_eq!(parse(text, "default"), []);
    }
}
