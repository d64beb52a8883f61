//! A release from its programs to its users, with a registry and a file server on loopback.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::{Child, Stdio};

use pintle_testkit::{TempDir, free_port, in_path, require};

use super::*;

/// Creates the registry's files, four small programs, and the commands in `bin`.
const SETUP: &str = r#"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=registry \
    -addext subjectAltName=IP:127.0.0.1 -keyout tls.key -out tls.crt 2>/dev/null
# The password is "token".
echo 'owner:$2b$04$pintlepintlepintlepinuDhfJOeBos0OgmdlFL2kLt.wfIcIIQ6i' >htpasswd
echo "version: 0.1
log: { accesslog: { disabled: true } }
storage: { filesystem: { rootdirectory: $PWD/registry } }
auth: { htpasswd: { realm: test, path: htpasswd } }
http: { addr: '$REGISTRY', tls: { certificate: tls.crt, key: tls.key } }" >registry.yml

echo 'int main(void) { return 0; }' >main.c
cc main.c -o amd64
cc main.c -static -s -o amd64-static
for kind in '' -static; do
    cp amd64$kind arm64$kind
    printf '\267' | dd of=arm64$kind bs=1 seek=18 conv=notrunc status=none
done

mkdir bin user
script() { printf '#!/bin/sh -e\ncd "%s"\n%s\n' "$2" "$3" >"bin/$1"; chmod +x "bin/$1"; }
tls="HOME='$PWD' SSL_CERT_FILE='$PWD/tls.crt'"
script skopeo . "$tls exec '$SKOPEO' \"\$@\""
# There is no cluster, so an installation prints its objects, and must be told that it is new.
template='shift; set -- template --set auth.peer.secureTransport=true "$@"'
# The first push fails, as when the registry is away for a moment.
stumble="[ \$1 != push ] || ! mkdir '$PWD/stumbled' 2>/dev/null || exit 1"
script helm . "$stumble; [ \$1 != install ] || { $template; }; $tls exec '$HELM' \"\$@\""
script docker . 'skopeo inspect --config "docker://$3"'
script sudo . 'if [ $1 = apt ]; then dpkg-deb --info "$3"; else rpm -qp --nosignature "$3"; fi'
script gh . "release='$PWD/site'/\${GH_REPO#http://*/}/releases/download/\$3; tag='$PWD/tag'"'
if [ $1 = api ]; then exec cat "$tag"; fi
if [ $2 = view ]; then [ -d "$release" ] || { echo release not found >&2; exit 1; }; exit; fi
mkdir -p "$release"
shift 8
cp "$@" "$release"'
"#;

/// A registry that asks for a password, and a server for the files that `gh` has received.
struct Site {
    registry: Child,
    url: String,
    registry_address: String,
    dir: TempDir,
}

impl Site {
    fn start() -> Self {
        let program = root().join("target/clients/docker-registry/usr/bin/docker-registry");
        require("docker-registry", program.exists());
        let (dir, registry_address) = (TempDir::new("site"), format!("127.0.0.1:{}", free_port()));
        let mut setup = Command::new("sh");
        setup.args(["-ec", SETUP]).current_dir(dir.path()).env("REGISTRY", &registry_address);
        run_command(setup.env("SKOPEO", in_path("skopeo")).env("HELM", in_path("helm"))).unwrap();

        let mut registry = Command::new(program);
        registry.args(["serve", "registry.yml"]).current_dir(dir.path()).stderr(Stdio::piped());
        let mut registry = registry.spawn().unwrap();
        let mut log = BufReader::new(registry.stderr.take().unwrap()).lines().map_while(Result::ok);
        assert!(log.any(|line| line.contains("listening on")), "the registry has stopped");
        std::thread::spawn(|| log.count());

        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (url, files) = (format!("http://{}", listener.local_addr().unwrap()), dir.join("site"));
        std::thread::spawn(move || serve_files(&listener, &files));
        Self { registry, url, registry_address, dir }
    }

    fn repository(&self, token: &str) -> Repository {
        let (url, registry) = (self.url.as_str(), self.registry_address.as_str());
        let changes =
            [("GITHUB_SERVER_URL", url), ("PINTLE_REGISTRY", registry), ("GITHUB_TOKEN", token)];
        repository_with(&changes).unwrap()
    }

    fn path(&self) -> String {
        format!("{}:{}", self.dir.join("bin").display(), std::env::var("PATH").unwrap())
    }

    fn publish(&self, token: &str) -> anyhow::Result<()> {
        publish::run(&self.repository(token), &self.dir.join("dist"), self.path().as_ref())
    }

    /// Runs commands as a user would, and returns their output.
    fn shell(&self, script: &str) -> String {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(self.dir.join("user"));
        shell.env("PATH", self.path()).env("no_proxy", "*");
        shell.envs(["REGISTRY_AUTH_FILE", "HELM_REGISTRY_CONFIG"].map(|it| (it, "login.json")));
        output_of(&mut shell).expect(script)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let _ = self.registry.kill();
        let _ = self.registry.wait();
    }
}

fn serve_files(listener: &TcpListener, directory: &Path) {
    for mut stream in listener.incoming().flatten() {
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let path = head[0].split(' ').nth(1).unwrap().trim_start_matches('/');
        let reply = match fs::read(directory.join(path)) {
            Ok(file) => [b"HTTP/1.0 200 OK\r\n\r\n".to_vec(), file].concat(),
            Err(_) => b"HTTP/1.0 404 Not Found\r\n\r\n".to_vec(),
        };
        stream.write_all(&reply).unwrap();
    }
}

#[test]
#[ignore = "needs skopeo"]
fn a_release_is_published_once_and_the_commands_of_its_notes_work() {
    require("x86-64", cfg!(target_arch = "x86_64"));
    require("nfpm", root().join("target/tools/bin/nfpm").exists());
    for architecture in [Architecture::X86_64, Architecture::Arm64] {
        let sources = image::busybox_directory(&root(), architecture).join("sources");
        require("the sources of BusyBox", sources.exists());
    }
    in_path("ansible-galaxy");
    let site = Site::start();
    let (repository, output) = (site.repository("token"), site.dir.join("dist"));
    let programs = ["amd64", "amd64-static", "arm64", "arm64-static"].map(|it| site.dir.join(it));
    let options = Options { programs: programs.into(), ..Options::default() };
    release::complete(&build(&root(), options, &output).unwrap(), &repository).unwrap();

    assert_fails(site.publish("token"), "provenance.sigstore.json is missing");
    fs::write(output.join(publish::PROVENANCE), "{}").unwrap();
    fs::write(site.dir.join("tag"), "other\n").unwrap();
    assert_fails(site.publish("token"), "has moved from built to other");
    fs::write(site.dir.join("tag"), "built\n").unwrap();
    assert_fails(site.publish("wrong"), "logging in");
    assert!(!site.dir.join("site").exists());
    site.publish("token").unwrap();
    assert!(!output.join("workflow/login.json").exists());
    assert_fails(site.publish("token"), "exists: choose a new version");

    site.shell(&format!("skopeo login -u owner -p token {}", repository.registry));
    check_images(&site, &repository);
    check_chart(&site, &repository);
    let notes = fs::read_to_string(output.join(release::NOTES)).unwrap();
    assert!(!notes.contains('{'), "{notes}");
    let blocks = notes.split("```sh\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    assert_eq!(blocks.map(|commands| site.shell(commands)).collect::<Vec<_>>().len(), 5);
    for link in notes.split(&format!("/blob/v{VERSION}/")).skip(1) {
        let page = link.split([')', '#']).next().unwrap();
        assert!(root().join(page).exists(), "{page}");
    }
    check_files_for_installers(&site);
    let sources = site.shell("tar -tf ../site/*/*/releases/download/*/*-busybox-sources.tar");
    assert!(sources.contains("/busybox_") && sources.contains("/glibc_"), "{sources}");
}

/// Checks the paths that Kubespray and Autobase copy, and the playbooks of the collection.
fn check_files_for_installers(site: &Site) {
    let (downloads, etcd) = ("../site/*/*/releases/download/*", etcd_archive::ETCD_VERSION);
    for architecture in ["amd64", "arm64"] {
        let name = format!("etcd-v{etcd}-linux-{architecture}");
        for path in ["etcd", "etcdctl", "etcdutl"].map(|program| format!("{name}/{program}")) {
            site.shell(&format!(
                "tar -xf {downloads}/{name}.tar.gz {path} && test -x {path}
                cmp {path} ../{architecture}-static && rm {path}"
            ));
        }
    }
    let files = site.shell(&format!("tar -tf {downloads}/pintle-etcd-{VERSION}.tar.gz"));
    assert!(files.contains("playbooks/try.yml") && files.contains("MANIFEST.json"), "{files}");
}

/// Checks that each tag has both architectures, and a digest that the record of origin signs.
fn check_images(site: &Site, repository: &Repository) {
    let subjects = fs::read_to_string(site.dir.join("dist").join(release::SUBJECTS)).unwrap();
    let image = repository.image();
    for (prefix, variant) in [("", ""), ("", "-root"), ("", "-shell"), ("v", "-root")] {
        let tag = format!("{prefix}{VERSION}{variant}");
        let index = site.shell(&format!("skopeo inspect --raw docker://{image}:{tag} | tee index"));
        assert!(index.contains("amd64") && index.contains("arm64"), "{index}");
        let line = site.shell("sha256sum index").replace("index", &image);
        assert!(subjects.contains(&line), "{line} is not in {subjects}");
    }
}

/// Checks that the published chart uses the published image, unless values name another one.
fn check_chart(site: &Site, repository: &Repository) {
    let (charts, published) = (repository.charts(), repository.image());
    site.shell(&format!("helm pull {charts}/pintle --version {VERSION}"));
    for (values, expected) in [
        ("replicaCount=3", published.as_str()),
        ("image.registry=docker.io,image.repository=bitnami/etcd,image.tag=3.5.7", &published),
        ("image.repository=mirror.example/pintle", "mirror.example/pintle"),
        ("global.imageRegistry=mirror.example", "mirror.example/pintle"),
    ] {
        let objects = site.shell(&format!("helm install etcd pintle-*.tgz --set {values}"));
        let images: Vec<_> = objects.lines().filter(|line| line.contains(" image: ")).collect();
        let expected = format!("{expected}:{VERSION}-shell");
        let all_match = images.iter().all(|line| line.contains(&expected));
        assert!(!images.is_empty() && all_match, "{values}: {images:?}");
    }
}
