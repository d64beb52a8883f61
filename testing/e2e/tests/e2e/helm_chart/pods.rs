//! The pods and jobs of the chart as processes on loopback.
//!
//! They run the rendered commands with the rendered variables and files. Host names of pods are
//! replaced by 127.0.0.1 with a port for each pod, and mount paths by directories.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use pintle_e2e::{CommandOutput, RunningCommand, Server};
use serde_json::Value;

use super::chart::Chart;
use super::find;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The highest number of pods in a test, and one more: the scripts look for the next pod.
const MAX_PODS: usize = 5;
/// The number that stands for the pod of the first learner.
pub(super) const LEARNER: usize = MAX_PODS;
/// Names and numbers of the ports of a container.
const PORTS: [(&str, u16); 3] = [("client", 2379), ("peer", 2380), ("metrics", 9090)];

/// The release `etcd`, with its running containers.
pub(super) struct Pods {
    chart: Chart,
    /// The directory of `etcd`, `etcdctl` and `etcdutl`.
    programs: PathBuf,
    objects: Vec<Value>,
    /// The objects before the last upgrade, which its hook still sees.
    former_objects: Vec<Value>,
    /// The local port of each port of a pod.
    ports: BTreeMap<(usize, u16), u16>,
    containers: BTreeMap<usize, RunningCommand>,
}

/// The environment of a container.
struct Container {
    spec: Value,
    /// Directories on this machine by mount path.
    mounts: Vec<(String, PathBuf)>,
    /// The number of the pod, or `None` for a job.
    ordinal: Option<usize>,
}

impl Pods {
    /// Renders a first installation.
    pub(super) fn install(name: &str, arguments: &[&str]) -> Self {
        let (chart, server) = (Chart::find(name), Server::pintle());
        let programs = chart.dir().join("programs");
        std::fs::create_dir(&programs).unwrap();
        let mut links = Command::new(&server.path);
        let linked = pintle_e2e::run(links.arg("install-links").arg(&programs), "", chart.dir());
        assert_eq!(linked.unwrap().code, 0);
        let numbers = (0..=LEARNER).flat_map(|at| PORTS.map(|(_, port)| (at, port)));
        let ports = numbers.map(|key| (key, pintle_e2e::free_port())).collect();
        let objects = chart.render(arguments);
        Self {
            chart,
            programs,
            former_objects: objects.clone(),
            objects,
            ports,
            containers: BTreeMap::new(),
        }
    }

    /// Renders an upgrade. Secrets and running containers stay as they are.
    pub(super) fn upgrade(&mut self, arguments: &[&str]) {
        let mut objects = self.chart.render(&[arguments, &["--is-upgrade"]].concat());
        objects.retain(|object| object["kind"] != "Secret");
        objects.extend(self.objects.iter().filter(|object| object["kind"] == "Secret").cloned());
        self.former_objects = std::mem::replace(&mut self.objects, objects);
    }

    /// Starts the container of a pod.
    pub(super) fn start(&mut self, ordinal: usize) {
        let container = self.container_of_pod(ordinal);
        let words = container.words();
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let mut command = self.command(&container, &words);
        let started = RunningCommand::start(&mut command, "", &self.pod_dir(ordinal)).unwrap();
        self.containers.insert(ordinal, started);
    }

    /// Ends the container without a warning, and starts another one in the same pod.
    pub(super) fn restart_container(&mut self, ordinal: usize) {
        self.containers.remove(&ordinal);
        self.start(ordinal);
    }

    /// Ends the container without a warning, and deletes everything but the volume.
    pub(super) fn delete_pod(&mut self, ordinal: usize) {
        self.containers.remove(&ordinal);
        std::fs::remove_dir_all(self.pod_dir(ordinal)).unwrap();
    }

    /// Replaces the content of the file with the password of root.
    pub(super) fn set_password_file(&mut self, text: &str) {
        let mut objects = self.objects.iter_mut();
        *objects.find_map(|it| it.pointer_mut("/data/etcd-root-password")).unwrap() = text.into();
    }

    /// Adds a secret with a certificate for the client URLs.
    pub(super) fn add_certificate(&mut self, name: &str) {
        let objects = self.chart.render(&["--set=auth.client.secureTransport=true"]);
        let mut secret = find(&objects, "Secret", "etcd-client-tls").clone();
        secret["metadata"]["name"] = name.into();
        self.objects.push(secret);
    }

    pub(super) fn delete_volume(&self, ordinal: usize) {
        std::fs::remove_dir_all(self.volume(&format!("data-etcd-{ordinal}"))).unwrap();
    }

    /// Returns the directory of a persistent volume.
    pub(super) fn volume(&self, claim: &str) -> PathBuf {
        let dir = self.chart.dir().join("volumes").join(claim);
        std::fs::create_dir_all(&dir).unwrap();
        dir
    }

    /// Runs a command in a pod, like `kubectl exec`.
    pub(super) fn exec(&self, ordinal: usize, words: &[&str]) -> CommandOutput {
        let container = self.container_of_pod(ordinal);
        pintle_e2e::run(&mut self.command(&container, words), "", self.chart.dir()).unwrap()
    }

    /// Calls the cluster as root, from the first pod.
    pub(super) fn ctl(&self, arguments: &[&str]) -> CommandOutput {
        self.exec(0, &[&["/bin/sh", "/scripts/pod.sh", "ctl"], arguments].concat())
    }

    /// Runs the pod of a scheduled job until it ends.
    pub(super) fn run_job(&self, name: &str) -> CommandOutput {
        self.run_to_end(name, &find(&self.objects, "CronJob", name)["spec"]["jobTemplate"]["spec"])
    }

    /// Runs the job that comes before an upgrade or a rollback to the rendered values.
    pub(super) fn run_hook(&self) -> CommandOutput {
        self.run_to_end("hook", &find(&self.objects, "Job", "etcd-pre-upgrade")["spec"])
    }

    fn run_to_end(&self, name: &str, job: &Value) -> CommandOutput {
        let container =
            self.container(&job["template"]["spec"], &self.chart.dir().join(name), None);
        let words = container.words();
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        pintle_e2e::run(&mut self.command(&container, &words), "", self.chart.dir()).unwrap()
    }

    /// Waits until the cluster has this many members, which all vote and are healthy.
    pub(super) fn wait_for_members(&mut self, count: usize) {
        let mut last = None;
        let done = pintle_e2e::wait_until(TIMEOUT, || {
            let listed = self.ctl(&["member", "list"]);
            let voters =
                listed.stdout.lines().filter(|it| it.contains("started") && it.ends_with("false"));
            let all_vote = voters.count() == count && listed.stdout.lines().count() == count;
            let healthy = all_vote && self.ctl(&["endpoint", "health"]).code == 0;
            last = Some(listed);
            healthy.then_some(())
        });
        assert!(done.is_some(), "not {count} members: {last:?}\n{}", self.logs());
    }

    /// Runs a command in a pod until its output is as expected.
    pub(super) fn wait_for(
        &self,
        ordinal: usize,
        words: &[&str],
        is_expected: impl Fn(&CommandOutput) -> bool,
    ) -> CommandOutput {
        let mut last = None;
        let output = pintle_e2e::wait_until(TIMEOUT, || {
            let output = self.exec(ordinal, words);
            last = Some(output.clone());
            is_expected(&output).then_some(output)
        });
        output.unwrap_or_else(|| panic!("{words:?}: {last:?}\n{}", self.logs()))
    }

    /// Waits until the server of a pod ends by itself.
    pub(super) fn wait_for_end(&mut self, ordinal: usize) {
        let container = self.containers.get_mut(&ordinal).expect("the pod runs");
        let ended = pintle_e2e::wait_until(TIMEOUT, || container.has_ended().then_some(()));
        assert!(ended.is_some(), "pod {ordinal} runs:\n{}", self.logs());
    }

    /// Returns whether the readiness probe of a pod succeeds, or `None` if it gets no answer.
    fn is_ready(&self, ordinal: usize) -> Option<bool> {
        let pod =
            &find(&self.objects, "StatefulSet", set_name(ordinal))["spec"]["template"]["spec"];
        let path = pod["containers"][0]["readinessProbe"]["httpGet"]["path"].as_str().unwrap();
        let mut stream = TcpStream::connect(("127.0.0.1", self.ports[&(ordinal, 9090)])).ok()?;
        stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: pod\r\n\r\n").as_bytes()).ok()?;
        let mut status = [0; 12];
        stream.read_exact(&mut status).ok()?;
        Some(status.ends_with(b" 200"))
    }

    /// Waits until the readiness probe of a pod has this result.
    pub(super) fn wait_for_readiness(&self, ordinal: usize, expected: bool) {
        let found =
            pintle_e2e::wait_until(TIMEOUT, || self.is_ready(ordinal).filter(|it| *it == expected));
        assert!(found.is_some(), "ready is not {expected}:\n{}", self.logs());
    }

    /// Opens the peer port of a pod that does not run. It answers nothing, as if it were cut off.
    pub(super) fn silence(&self, ordinal: usize) -> TcpListener {
        TcpListener::bind(("127.0.0.1", self.ports[&(ordinal, 2380)])).unwrap()
    }

    pub(super) fn log(&self, ordinal: usize) -> String {
        self.containers[&ordinal].stderr()
    }

    pub(super) fn wait_for_log(&self, ordinal: usize, text: &str) {
        let found =
            pintle_e2e::wait_until(TIMEOUT, || self.log(ordinal).contains(text).then_some(()));
        assert!(found.is_some(), "{text:?} is missing:\n{}", self.logs());
    }

    fn logs(&self) -> String {
        let log = |(at, container): (&usize, &RunningCommand)| {
            let text = container.stderr();
            let lines: Vec<_> = text.lines().collect();
            format!("pod {at}:\n{}\n", lines[lines.len().saturating_sub(15)..].join("\n"))
        };
        self.containers.iter().map(log).collect()
    }

    fn pod_dir(&self, ordinal: usize) -> PathBuf {
        self.chart.dir().join(format!("pod-{ordinal}"))
    }

    fn container_of_pod(&self, ordinal: usize) -> Container {
        let set = find(&self.objects, "StatefulSet", set_name(ordinal));
        self.container(&set["spec"]["template"]["spec"], &self.pod_dir(ordinal), Some(ordinal))
    }

    /// Creates the volumes of a pod in `dir`.
    fn container(&self, pod: &Value, dir: &Path, ordinal: Option<usize>) -> Container {
        let spec = pod["containers"][0].clone();
        let volumes = pod["volumes"].as_array().unwrap();
        let mounts = spec["volumeMounts"].as_array().unwrap().iter().map(|mount| {
            let name = mount["name"].as_str().unwrap();
            let claim = match volumes.iter().find(|volume| volume["name"] == name) {
                Some(volume) => volume["persistentVolumeClaim"]["claimName"].as_str(),
                None => Some(name),
            };
            let pod = ordinal.map(|at| format!("-etcd-{at}")).filter(|_| claim == Some(name));
            let claim = claim.map(|claim| format!("{claim}{}", pod.unwrap_or_default()));
            let local = claim.map_or_else(|| dir.join(name), |claim| self.volume(&claim));
            (mount["mountPath"].as_str().unwrap().to_owned(), local)
        });
        let container = Container { mounts: mounts.collect(), spec: spec.clone(), ordinal };
        for volume in volumes {
            self.write_files(volume, &dir.join(volume["name"].as_str().unwrap()), &container);
        }
        container
    }

    /// Creates the directory of a volume, with the files of its secret or config map.
    fn write_files(&self, volume: &Value, dir: &Path, container: &Container) {
        std::fs::create_dir_all(dir).unwrap();
        let secret = volume["secret"]["secretName"].as_str().map(|name| ("Secret", name));
        let config_map = volume["configMap"]["name"].as_str().map(|name| ("ConfigMap", name));
        let Some((kind, name)) = secret.or(config_map) else { return };
        let objects = if volume["name"] == "former" { &self.former_objects } else { &self.objects };
        for (name, text) in find(objects, kind, name)["data"].as_object().unwrap() {
            let text = self.with_local_hosts(text.as_str().unwrap());
            let values = text.split("='").map(|value| container.with_local_path(value));
            let text = values.collect::<Vec<_>>().join("='");
            // A running script may read the file at this moment.
            if std::fs::read_to_string(dir.join(name)).is_ok_and(|old| old == text) {
                continue;
            }
            std::fs::write(dir.join("new"), text).unwrap();
            std::fs::rename(dir.join("new"), dir.join(name)).unwrap();
        }
    }

    fn command(&self, container: &Container, words: &[&str]) -> Command {
        let local = |word: &&str| self.with_local_hosts(&container.with_local_path(word));
        let words: Vec<_> = words.iter().map(local).collect();
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).env_clear().current_dir(self.chart.dir());
        command.env("PATH", format!("{}:/usr/bin:/bin", self.programs.display()));
        command.env("TMPDIR", container.with_local_path("/tmp"));
        let pod = container.ordinal.map(pod_name).unwrap_or_default();
        for variable in container.spec["env"].as_array().unwrap() {
            let value = variable["value"].as_str().unwrap_or(&pod).replace("$(MY_POD_NAME)", &pod);
            let mut value = self.with_local_hosts(&container.with_local_path(&value));
            for (at, (_, port)) in container.ordinal.iter().flat_map(|at| PORTS.map(|it| (*at, it)))
            {
                let local = format!("127.0.0.1:{}", self.ports[&(at, port)]);
                value = value.replace(&format!("0.0.0.0:{port}"), &local);
            }
            command.env(variable["name"].as_str().unwrap(), value);
        }
        command
    }

    /// Replaces the addresses of all pods.
    fn with_local_hosts(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for ((at, port), local) in &self.ports {
            let address =
                format!("{}.etcd-headless.default.svc.cluster.local:{port}", pod_name(*at));
            text = text.replace(&address, &format!("127.0.0.1:{local}"));
        }
        text
    }
}

fn set_name(ordinal: usize) -> &'static str {
    if ordinal == LEARNER { "etcd-learner" } else { "etcd" }
}

fn pod_name(ordinal: usize) -> String {
    format!("{}-{}", set_name(ordinal), ordinal % LEARNER)
}

impl Container {
    /// Returns the command with its arguments. Kubernetes turns `$$` into `$`.
    fn words(&self) -> Vec<String> {
        let words = ["command", "args"].iter().flat_map(|name| self.spec[*name].as_array());
        words.flatten().map(|word| word.as_str().unwrap().replace("$$", "$")).collect()
    }

    /// Replaces the mount path at the beginning of a path.
    fn with_local_path(&self, text: &str) -> String {
        let local = self.mounts.iter().find_map(|(path, dir)| {
            let rest = text.strip_prefix(path.as_str())?;
            (rest.is_empty() || rest.starts_with('/')).then(|| format!("{}{rest}", dir.display()))
        });
        local.unwrap_or_else(|| text.to_owned())
    }
}
