//! `ls`, `edit`, `get --raw`, `put --ttl`, `import --map`, formats and completion, against pintle
//! and etcd.

use pintle_e2e::{Member, Server, TempDir, in_path};

use crate::first_day::check;

/// `app` may read `app/` and write `app/own/`. `code NUMBER COMMAND` checks an exit code.
const SETUP: &str = r#"
export ETCDCTL_COMMAND_TIMEOUT=1m ETCDCTL_DIAL_TIMEOUT=1m
code() { "${@:2}" && set -- "$1" 0 || set -- "$1" $?; (($1 == $2)); }
is() { [[ $("${@:2}") = "$1" ]]; }
as_app() { ETCDCTL_USER=app:pw "$@"; }
yes pw | pintle grant app app/ --read-only --with-password
has '"has_other_rights":true' pintle grant app app/own/ -w json
pintle user add root:pw; pintle auth enable
export ETCDCTL_USER=root:pw
BINARY=$'app/\xff\n'
"#;

const LS: &str = r#"
for key in app/a/1 app/a/2/3 app/größe "$BINARY" other/a top; do pintle put "$key" secret; done
is $'app/\t4 keys\nother/\t1 key\ntop' pintle ls
is $'app/a/\t2 keys\napp/größe\n"app/\\xff\\n"' pintle ls app/
is '' pintle ls nothing
is '\x74\x6f\x70' pintle ls t --hex
has '{"key":"app/a/","is_directory":true,"count":2},' pintle ls app/ -w json
has '{"key":{"base64":"YXBwL/8K"},"is_directory":false,"count":1}]' pintle ls app/ -w json
is $'app/\t4 keys' as_app pintle ls
has '"is_partial":true' as_app pintle ls -w json
refuses denied as_app pintle ls other/
# Several pages, whose ends fall into directories and between them.
for dir in a b c; do echo "$dir:"; seq -f '  %g: 1' 700; seq -f "$dir%04g: 1" 400; done >many.yaml
pintle import --map many.yaml --dest-prefix many/
pintle ls many/ >listed
is 1203 grep -c . listed; is 3 grep -c $'/\t700 keys' listed; LC_ALL=C sort -cu listed
"#;

const GET_AND_PUT: &str = r#"
printf '\0\xff\r\n\n' >bytes
pintle put "$BINARY" --if-absent <bytes; as_app pintle get "$BINARY" --raw | cmp - bytes
pintle put empty ''; pintle get empty --raw | cmp - /dev/null
code 7 pintle get größe --raw; code 1 as_app pintle get other --raw
refuses exclude pintle get a --raw --prefix; refuses exclude pintle get a --raw -w json
refuses 'unknown flag' pintle ctl get a --raw; refuses 'unknown flag' pintle ctl put a 1 --ttl 5
code 7 pintle put "$BINARY" new --if-absent --ttl 1h; pintle get "$BINARY" --raw | cmp - bytes
code 1 as_app pintle put app/a 1 --ttl 1h
refuses 'above 0' pintle put a 1 --ttl 0; refuses exclude pintle put a 1 --ttl 5 --lease 1
is 'found 0 leases' pintle lease list
as_app pintle put app/own/größe 1 --ttl 1h30m --if-absent
has 'TTL(5400s)' pintle lease timetolive --keys "$(pintle lease list | tail -n 1)"
[[ $out = *app/own/größe* ]]
"#;

const EDIT: &str = r#"
pintle put "$BINARY" old --ttl 1h; lease=$(pintle lease list | tail -n 1)
VISUAL='echo new >' EDITOR=false is OK pintle edit "$BINARY"
pintle get "$BINARY" --raw | cmp - <(printf new)
has "\"lease\":$((16#$lease))" pintle get "$BINARY" -w json
EDITOR=true has '"changed":false' pintle edit "$BINARY" -w json
EDITOR='echo ü >' as_app pintle edit app/own/größe.yaml; is ü pintle get app/own/größe.yaml --raw
printf '\0a\n' | pintle put lines; EDITOR='echo b >>' pintle edit lines
pintle get lines --raw | cmp - <(printf '\0a\nb\n')
EDITOR=false code 1 pintle edit lines; is '' ls tmp
keeps_text() { refuses "$@"; is typed cat "${out##* }"; rm tmp/*; }
EDITOR='pintle put lines theirs >/dev/null; echo typed >' keeps_text meanwhile pintle edit lines
is theirs pintle get lines --raw
EDITOR='pintle del lines >/dev/null; echo typed >' keeps_text meanwhile pintle edit lines
EDITOR='echo typed >"$1"; false' keeps_text 'editor has ended' pintle edit lines
EDITOR='echo typed >' keeps_text denied as_app pintle edit "$BINARY"
EDITOR=': >' refuses 'is empty' pintle edit "$BINARY"
"#;

const IMPORT_AND_FORMATS: &str = r#"
printf 'größe: 1.10\r\ndb:\r\n  port: 05432\r\n' >map.yaml
refuses --map pintle import map.yaml; refuses --map pintle import - <<<'{"a": 1}'
refuses --dest-prefix pintle import --map map.yaml --prefix app/
refuses denied as_app pintle import --map map.yaml --dest-prefix app/
has 'Created 2 keys' as_app pintle import --map map.yaml --dest-prefix app/own/
is 1.10 pintle get app/own/größe --raw; is 05432 pintle get app/own/db/port --raw
refuses 'line 2: a key is repeated' pintle import --map - <<<$'a/b: 1\na: {b: 2}'
code 7 pintle get a/b --raw
has '"value":"1.10"' as_app pintle history app/own/größe -w json --decode text
has '"etcd":"3.7.1"' pintle version -w json; has '"hosts":["a"]' pintle init prod a=h -w json
has '"state":"open"' pintle endpoint probe -w json
pintle context set one --dial-timeout 1s -w json
has '"write-out":"json"' pintle context show one -w json
has '"current":null' pintle context list -w json
refuses 'no format' pintle grant new new/ -w table; refuses 'not found' pintle user get new
refuses 'cannot obey --hex' pintle history a --hex -w json
refuses 'cannot obey --decode' pintle status --decode text
refuses 'needs --from-backup' pintle history a --run 1
"#;

const COMPLETION: &str = r#"
for key in app/a/1 'app/b c$(touch ran)' app/größe "$BINARY" other/a; do pintle put "$key" 1; done
pintle context set prod --endpoints $HOST:1
source <(pintle completion bash)
offers() {
    COMP_WORDS=(pintle "${@:2}") COMP_CWORD=$(($# - 1))
    _pintle || true
    [[ ${COMPREPLY[*]} = "$1" ]]
}
offers 'json simple' grant -w ''; offers json get --write-out = j
offers new --initial-cluster-state n
offers prod --context p; offers prod context use ''; offers --enable-v2 dev --enable-v
# A busy machine may miss the time limit.
await offers 'app/ other/' get ''
await offers 'app/a/ app/b\ c\$\(touch\ ran\) app/größe' edit app/
await offers 'app/b\ c\$\(touch\ ran\)' del 'app/b\ '
await offers "'app/a/ 'app/größe" get "'app/"
await as_app offers app/ export --prefix ''
endpoint=$ETCDCTL_ENDPOINTS; unset ETCDCTL_ENDPOINTS
await offers other/ --endpoints "${endpoint%:*}" : "${endpoint#*:}" ls o
ETCDCTL_USER=root offers '' --endpoints "$endpoint" get ''
offers '' --context prod get ''; offers '' put a ''; [[ ! -e ran ]]
"#;

fn run_on(server: &Server, script: &str) {
    let dir = TempDir::new("everyday");
    let member = Member::start(server, dir.path(), &["--bcrypt-cost=4"]).unwrap();
    check(&format!("export ETCDCTL_ENDPOINTS={}\n{SETUP}{script}", member.endpoint()));
}

const SCRIPTS: [&str; 5] = [LS, GET_AND_PUT, EDIT, IMPORT_AND_FORMATS, COMPLETION];

#[test]
fn they_work_against_pintle() {
    SCRIPTS.iter().for_each(|script| run_on(&Server::pintle(), script));
}

#[test]
#[ignore = "needs etcd"]
fn they_work_against_etcd() {
    SCRIPTS.iter().for_each(|script| run_on(&Server::etcd(), script));
}

#[test]
#[ignore = "needs fish and zsh"]
fn fish_and_zsh_complete_keys() {
    let [fish, zsh] = ["fish", "zsh"].map(|shell| in_path(shell).display().to_string());
    // Outside of a terminal, zsh lacks the functions that show the candidates.
    let script = format!(
        r#"pintle put 'app/b $(c)' 1
        await is 'app/b $(c)' {fish} -c 'pintle completion fish | source
            complete -C "pintle get app/"'
        await has '-- app/b $(c)' {zsh} -fc 'compdef() {{ }}; compadd() {{ print -r -- "$@" }}
            source <(pintle completion zsh); words=(pintle get app/) CURRENT=3; _pintle'"#
    );
    run_on(&Server::pintle(), &script);
}

#[test]
fn completion_does_not_wait_for_a_member_that_hangs() {
    let dir = TempDir::new("everyday");
    let member = Member::start(&Server::pintle(), dir.path(), &[]).unwrap();
    member.pause().unwrap();
    let flags = format!("--endpoints={} --dial-timeout=1h --command-timeout=1h", member.endpoint());
    check(&format!("[[ -z $(pintle __complete zsh get {flags} '') ]]"));
}
