//! Support for tests with recorded output of etcdctl 3.7.1.

use crate::{Format, Printable, Style};

/// The output for one reply, in all formats.
pub(crate) struct Recorded {
    pub(crate) simple: &'static [u8],
    pub(crate) simple_hex: &'static str,
    pub(crate) fields: &'static str,
    /// With line breaks, which the output has only at its end.
    pub(crate) json: &'static str,
    pub(crate) protobuf: &'static [u8],
}

impl Recorded {
    /// Decodes the reply, and checks what is printed for it.
    pub(crate) fn check<R: Printable + pintle_proto::Message + Default>(&self) {
        let reply = R::decode(self.protobuf).unwrap();
        assert_eq!(print(&reply, Format::Simple), self.simple.escape_ascii().to_string());
        assert_eq!(print(&reply, Format::Fields), escape(self.fields));
        assert_eq!(print(&reply, Format::Json), escape(&one_line(self.json)));
        assert_eq!(print(&reply, Format::Protobuf), self.protobuf.escape_ascii().to_string());

        let hex = |format| Style { format, hex: true, ..Style::default() }.print(&reply).unwrap();
        assert_eq!(String::from_utf8(hex(Format::Simple)).unwrap(), self.simple_hex);
        assert_eq!(String::from_utf8(hex(Format::Fields)).unwrap(), fields_hex(self.fields));
        assert_eq!(hex(Format::Json), one_line(self.json).as_bytes());
    }
}

/// Returns the output without `--hex`, escaped so that a difference can be read.
pub(crate) fn print(reply: &dyn Printable, format: Format) -> String {
    let out = Style { format, ..Style::default() }.print(reply).unwrap();
    out.escape_ascii().to_string()
}

/// Returns text escaped like that of [`print`].
pub(crate) fn escape(text: &str) -> String {
    text.as_bytes().escape_ascii().to_string()
}

/// Removes the line breaks inside recorded JSON.
pub(crate) fn one_line(json: &str) -> String {
    format!("{}\n", json.replace('\n', ""))
}

/// Returns fields as they are with `--hex`: ids and leases differ.
fn fields_hex(fields: &str) -> String {
    [
        ("16128400632968936350", "dfd396ec7b4c7b9e"),
        ("17010963214147749224", "ec1314ea52838568"),
        ("389740189842723991", "0568a2a34244d497"),
        ("Lease\" : 0\n", "Lease\" : 0000000000000000\n"),
    ]
    .into_iter()
    .fold(fields.to_owned(), |text, (decimal, hex)| text.replace(decimal, hex))
}
