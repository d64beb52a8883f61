//! Clients that announce a server name that is no host name.

use std::process::Command;

use pintle_e2e::{Member, Server, TempDir, in_path};

use super::{as_strs, authority, client_flags};

#[test]
#[ignore = "needs openssl"]
fn the_server_name_has_no_effect_on_any_kind_of_handshake() {
    let dir = TempDir::new("tls-names");
    let authority = authority(dir.path());
    authority.issue_expired("expired", 12).unwrap();
    let flags = client_flags(&authority);
    let member = Member::start(&Server::pintle(), dir.path(), &as_strs(&flags)).unwrap();
    let in_pieces = format!("-max_send_frag 512 -alpn {}http/1.1", "other,".repeat(3000));
    // The member does not support X448, so it asks for a second ClientHello.
    for kind in ["-tls1_2", "-tls1_3", "-tls1_3 -groups X448:P-256", &in_pieces] {
        for name in ["store.test", "store.test:2379", "[::1]", "*.store.test"] {
            for (credentials, is_served) in [
                ("-cert client.crt -key client.key -sess_out session", true),
                ("-sess_in session", true),
                ("-cert expired.crt -key expired.key", false),
                ("", false),
            ] {
                let flags = format!("-servername {name} {credentials} {kind}");
                let mut client = Command::new(in_path("openssl"));
                client.args(["s_client", "-quiet", "-connect", &member.endpoint()]);
                client.current_dir(authority.file("")).args(flags.split_whitespace());
                let request = "GET /version HTTP/1.0\r\n\r\n";
                let output = pintle_e2e::run(&mut client, request, dir.path()).unwrap();
                let has_reply = output.stdout.contains("etcdserver");
                assert_eq!(has_reply, is_served, "{flags:.120}: {}", output.stderr);
            }
        }
    }
}
