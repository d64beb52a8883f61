//! Parses JSON of members from conf changes and the db file.
#![no_main]

use libfuzzer_sys::fuzz_target;
use pintle_state::{ConfChangeContext, Member, conf_state_from_json, conf_state_to_json};

fuzz_target!(|data: &[u8]| {
    if let Ok(member) = Member::from_json(data) {
        assert_eq!(Member::from_json(&member.to_json()).expect("our own JSON is valid"), member);
    }
    if let Ok(context) = ConfChangeContext::from_json(data) {
        let again =
            ConfChangeContext::from_json(&context.to_json()).expect("our own JSON is valid");
        assert_eq!(again, context);
    }
    if let Ok(state) = conf_state_from_json(data) {
        let again =
            conf_state_from_json(&conf_state_to_json(&state)).expect("our own JSON is valid");
        assert_eq!(again, state);
    }
});
