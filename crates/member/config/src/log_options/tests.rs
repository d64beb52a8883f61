use std::ffi::OsString;

use pintle_logging::{Format, Level, LogConfig, Rotation};

use super::parse_rotation;
use crate::options::command_line::{Parsed, parse};
use crate::options::{Settings, config_file};

fn read(line: &[&str]) -> Result<LogConfig, String> {
    let line: Vec<_> = line.iter().map(OsString::from).collect();
    match parse(&line) {
        Parsed::Settings(settings, _) => super::read(&settings).map_err(|error| error.text),
        other => panic!("{other:?}"),
    }
}

#[test]
fn refuses_log_options_with_etcds_texts() {
    let single =
        "--log-outputs requires a single file path when --log-rotate-config-json is defined";
    let cases: &[(&[&str], &str)] = &[
        (&["--logger=x"], "unknown logger option \"x\""),
        (&["--log-outputs=default,stderr"], "multi logoutput for \"default\" is not supported yet"),
        (&["--log-format=x"], "unknown log format: x, supported values json, console"),
        (&["--log-level=x"], "unrecognized level: \"x\""),
        (&["--enable-log-rotation"], single),
        (&["--enable-log-rotation", "--log-outputs=a,b"], single),
        (
            &["--log-outputs=systemd/journal,stderr"],
            "running with systemd/journal but other '--log-outputs' values ([\"stderr\" \
             \"systemd/journal\"]) are configured with 'default'; override 'default' value with \
             something else",
        ),
    ];
    for (line, text) in cases {
        assert_eq!(read(line).expect_err(text), *text);
    }
    let rotation = |json: &str| {
        let json = format!("--log-rotation-config-json={json}");
        read(&["--enable-log-rotation", "--log-outputs=a", &json])
    };
    let error = rotation("{").expect_err("not JSON");
    let text = "improperly formatted log rotation config: unexpected end of JSON input";
    assert_eq!(error, text);
    let error = rotation("{\"maxsize\": true}").expect_err("not a number");
    assert_eq!(
        error,
        "invalid log rotation config: json: cannot unmarshal bool into Go struct field \
         logRotationConfig.Logger.maxsize of type int"
    );
    let good = rotation("{\"maxsize\": 3, \"maxbackups\": 2, \"filename\": \"x\"}")
        .expect("the text is valid");
    let rotation = good.rotation.expect("rotation is configured");
    assert_eq!((rotation.max_size_megabytes, rotation.max_backups), (3, 2));
    let good = rotation_of("{\"MaxSize\": 3, \"MAXBACKUPS\": 2, \"Compress\": true}");
    assert_eq!((good.max_size_megabytes, good.max_backups, good.compress), (3, 2, true));
    assert_eq!(rotation_of("null").max_size_megabytes, 0);
    let text = "invalid log rotation config: json: cannot unmarshal array into Go value of type \
                embed.logRotationConfig";
    assert_eq!(parse_rotation("[]").expect_err("a JSON array"), text);
}

fn rotation_of(json: &str) -> Rotation {
    parse_rotation(json).unwrap_or_else(|error| panic!("{json}: {error}"))
}

#[test]
fn reads_levels_in_any_letter_case() {
    for (text, level) in [
        ("warning", Level::Warn),
        ("Warning", Level::Warn),
        ("WARN", Level::Warn),
        ("Info", Level::Info),
        ("dPanic", Level::DPanic),
        ("", Level::Info),
    ] {
        assert_eq!(Level::parse(text), Some(level), "{text}");
    }
    assert_eq!(Level::parse("warn "), None);
}

#[test]
fn an_empty_list_of_outputs_means_the_default() {
    let settings = config_file::parse("log-outputs: []\n");
    assert_eq!(super::read(&settings).expect("the options are valid").outputs, ["default"]);
    let default = super::read(&Settings::defaults()).expect("the options are valid");
    assert_eq!((default.level, default.format), (Level::Info, Format::Json));
}
