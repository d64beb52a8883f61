package main

// The processes: three voters, a serving learner and MinIO. Their files are in the current directory.

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// One interval stands for the six hours between two full backups, so an hour stands for 90 days.
const baseInterval = 10 * time.Second

const (
	backupURL = "s3://backups/soak?endpoint=http://127.0.0.1:9000&region=us-east-1"
	backupKey = "--backup-key-file=prod/hosts/m1/pki/backup.key"
	bucketDir = "minio/backups"
	password  = "the password of the test"
	founders  = "m1=https://127.0.0.11:2380,m2=https://127.0.0.12:2380,m3=https://127.0.0.13:2380"
	peerURLs  = "https://127.0.0.11:2380,https://127.0.0.12:2380,https://127.0.0.13:2380"
	quotas    = "- prefix: /registry/*/\n  bytes: 100MB\n- prefix: /tenants/*/\n  keys: 1000\n"
)

// The settings in which the soak test and the leak check differ.
type settings struct {
	catchUpEntries         int
	hasBackups, hasLearner bool
}

type member struct {
	settings
	name, address string
	isLearner     bool
	process       *exec.Cmd
	// The test's own syncs since this process has started.
	probes, slowProbes atomic.Int64
}

// The first member is never restarted after the upgrade.
var members []*member

func command(program string, arguments ...string) *exec.Cmd {
	cmd := exec.Command(program, arguments...)
	cmd.Env = []string{
		"HOME=" + must(os.Getwd()), "PATH=" + os.Getenv("PATH"),
		"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=" + password,
		"MINIO_ROOT_USER=test", "MINIO_ROOT_PASSWORD=" + password,
		"MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_CI_CD=on",
	}
	return cmd
}

// spawn starts a server whose output is appended to NAME.log.
func spawn(name, program string, arguments ...string) *exec.Cmd {
	output := must(os.OpenFile(name+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	defer output.Close()
	cmd := command(program, arguments...)
	cmd.Stdout, cmd.Stderr = output, output
	check(cmd.Start())
	return cmd
}

// run runs a command of pintle as the administrator, and returns its output.
func run(arguments ...string) (string, error) {
	output, err := command(*pintle, arguments...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("pintle %v: %w: %s", arguments, err, output)
	}
	return string(output), err
}

func get(url string) (string, error) {
	response, err := (&http.Client{Timeout: 10 * time.Second}).Get(url)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s: %s", url, response.Status, body)
	}
	return string(body), err
}

func awaitURL(url string) {
	await(url, func() error {
		_, err := get(url)
		return err
	})
}

func formCluster(program string, with settings) {
	members = []*member{
		{settings: with, name: "m1", address: "127.0.0.11"},
		{settings: with, name: "m2", address: "127.0.0.12"},
		{settings: with, name: "m3", address: "127.0.0.13"},
	}
	if with.hasLearner {
		members = append(members, &member{settings: with, name: "edge", address: "127.0.0.14", isLearner: true})
	}
	if with.hasBackups {
		check(os.MkdirAll(bucketDir, 0o700))
		spawn("minio", "minio", "server", "minio", "--address=127.0.0.1:9000")
		awaitURL("http://127.0.0.1:9000/minio/health/cluster")
	}
	check(os.WriteFile("quotas.yml", []byte(quotas), 0o600))
	must(run("init", "prod", "m1=127.0.0.11", "m2=127.0.0.12", "m3=127.0.0.13"))
	must(run("cert", "member", "prod", "edge=127.0.0.14"))
	must(run("context", "use", "prod"))
	for _, member := range members[:3] {
		member.start(program, "--initial-cluster="+founders)
	}
	for _, learner := range members[3:] {
		learner.start(program, "--join="+peerURLs)
	}
	for _, member := range members {
		member.awaitReady()
	}
	must(run("user", "add", "root", "--no-password"))
	must(run("user", "add", "tenant:"+password))
	must(run("role", "add", "root"))
	must(run("user", "grant-role", "root", "root"))
	must(run("auth", "enable"))
	for user, prefix := range map[string]string{"kube": "/registry/", "tenant": "/tenants/"} {
		must(run("cert", "client", "prod", user))
		must(run("grant", user, prefix))
	}
}

func (m *member) url() string        { return "https://" + m.address + ":2379" }
func (m *member) metricsURL() string { return "http://" + m.address + ":2381" }
func (m *member) dataDir() string    { return m.name + ".etcd" }
func (m *member) awaitReady()        { awaitURL(m.metricsURL() + "/readyz") }

func (m *member) metric(name string) int {
	return int(numberAfter("\n"+name+" ", must(get(m.metricsURL()+"/metrics"))))
}

// memoryMiB returns the resident memory without the pages of files.
func (m *member) memoryMiB() float64 {
	status := must(os.ReadFile(fmt.Sprintf("/proc/%d/status", m.process.Process.Pid)))
	return numberAfter("RssAnon:", string(status)) / 1024
}

func numberAfter(label, text string) (number float64) {
	_, rest, _ := strings.Cut(text, label)
	must(fmt.Sscan(rest, &number))
	return number
}

// clientFlags returns the options with which a member serves clients, with a host's certificate.
func (m *member) clientFlags(host string) string {
	return fmt.Sprintf(`--data-dir=%[1]s --listen-client-urls=%[2]s --advertise-client-urls=%[2]s
		--listen-metrics-urls=%[3]s --cert-file=%[4]s/server.crt --key-file=%[4]s/server.key
		--trusted-ca-file=%[4]s/ca.crt --client-cert-auth `,
		m.dataDir(), m.url(), m.metricsURL(), "prod/hosts/"+host+"/pki")
}

func (m *member) start(program, cluster string) {
	flags := m.clientFlags(m.name) + fmt.Sprintf(`--name=%[1]s --auto-rejoin --max-learners=2
		--listen-peer-urls=%[2]s --initial-advertise-peer-urls=%[2]s --peer-client-cert-auth
		--peer-cert-file=%[3]s/peer.crt --peer-key-file=%[3]s/peer.key
		--peer-trusted-ca-file=%[3]s/peer-ca.crt
		--join-cert=%[3]s/join.crt --join-key=%[3]s/join.key --join-cacert=%[3]s/ca.crt
		--quota-file=quotas.yml --snapshot-count=500 --snapshot-catchup-entries=%[4]d --max-wals=1
		--auth-token-ttl=60 --bcrypt-cost=4 `,
		m.name, "https://"+m.address+":2380", "prod/hosts/"+m.name+"/pki", m.catchUpEntries)
	if m.isLearner {
		flags += "--auto-promote=false --learner-serves-clients"
	} else if m.hasBackups {
		flags += fmt.Sprintf(`--backup-url=%s %s --backup-full-interval=%s --backup-keep-daily=1
			--backup-verify-interval=%s --backup-retention=%s`,
			backupURL, backupKey, baseInterval, 4*baseInterval, 28*baseInterval)
	}
	m.probes.Store(0)
	m.slowProbes.Store(0)
	m.process = spawn(m.name, program, append(strings.Fields(flags), cluster)...)
}

func (m *member) stop(signal syscall.Signal) {
	check(m.process.Process.Signal(signal))
	process := m.process.Process
	defer time.AfterFunc(patience, func() { process.Kill() }).Stop()
	state := must(process.Wait())
	if !state.Success() && state.Sys().(syscall.WaitStatus).Signal() != signal {
		fail("%s has ended with %v", m.name, state)
	}
}

func (m *member) startAgain() {
	m.start(*pintle, "--join="+peerURLs)
	m.awaitReady()
}

func (m *member) restart() {
	m.stop(syscall.SIGTERM)
	m.startAgain()
}

func (m *member) crash() {
	m.stop(syscall.SIGKILL)
	m.startAgain()
}

func (m *member) replaceDisk() {
	m.stop(syscall.SIGKILL)
	check(os.RemoveAll(m.dataDir()))
	m.startAgain()
}
