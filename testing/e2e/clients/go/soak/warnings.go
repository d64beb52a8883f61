package main

// The checks that alerts, diagnose and the logs are silent while nothing is wrong.

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// The time after a member's return for which warnings may go on. Another member takes over the
// uploads within it.
const settlingTime = 25 * time.Second

// These alerts look back, and rightly report what the operator has done. No other one may fire,
// even during a disturbance.
var alertsOfTheOperator = []string{"EtcdMemberRestarts", "EtcdMemberReplaced", "EtcdManyLeaderChanges"}

// The only warnings and errors that a disturbance explains, by parts of their messages.
var warningsOfDisturbances = []string{
	// A member starts, and is not ready yet.
	"simple token is not cryptographically signed", "Health check error",
	"Running http and grpc server on single port", "--backup-retention is less than an hour",
	"failed to publish local member",
	// A member is away.
	"TCP streaming connection with remote peer", "peer became inactive", "failed to get version",
	"prober detected unhealthy status", "cannot reach a member", "rejected connection on",
	"failed to send database snapshot",
	// A start or a snapshot keeps the machine busy, which also explains warningsOfStalls.
	// A new member also repeats a ReadIndex, because it drops answers until it knows its peers.
	"leader failed to send out heartbeat on time",
	// The leader changes.
	"became leader", "raft proposal dropped",
	// A member has forgotten the tokens of its clients.
	"invalid auth token",
	// A member joins, or replaces itself.
	"waiting to join the cluster", "waiting for the promotion of this learner",
	"removed the old id of this member", "rejecting member add request",
	"rejecting member remove request", "rejecting promote learner",
}

// hasCause returns whether the operator or a stall of the machine explains a line of a log.
func hasCause(message string, at time.Time) bool {
	if wasCalm(at, at) {
		return isWarningOfStall(message, at, at)
	}
	return containsAny(message, warningsOfDisturbances) || containsAny(message, warningsOfStalls)
}

func containsAny(message string, parts []string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(message, part) })
}

type period struct{ start, end time.Time }

type periods struct {
	sync.Mutex
	all []*period
}

// begin adds a period, and returns the function that ends it.
func (p *periods) begin(start time.Time) func() {
	p.Lock()
	defer p.Unlock()
	own := &period{start: start}
	p.all = append(p.all, own)
	return func() {
		p.Lock()
		defer p.Unlock()
		own.end = time.Now()
	}
}

func (p *periods) overlap(from, until time.Time) bool {
	p.Lock()
	defer p.Unlock()
	return slices.ContainsFunc(p.all, func(one *period) bool {
		return one.start.Before(until) && (one.end.IsZero() || one.end.After(from))
	})
}

var disturbances periods

// disturb runs an action during which failed calls and some warnings are expected.
func disturb(what string, action func()) {
	log.Print(what)
	end := disturbances.begin(time.Now())
	action()
	time.Sleep(settlingTime)
	end()
}

func wasCalm(from, until time.Time) bool { return !disturbances.overlap(from, until) }

func startPrometheus() {
	config := fmt.Sprintf(`global: {scrape_interval: 5s, evaluation_interval: 5s}
rule_files: [%q]
scrape_configs:
  - job_name: pintle
    static_configs:
`, *alertsFile)
	for _, member := range members {
		config += fmt.Sprintf("      - targets: [%q]\n", member.address+":2381")
	}
	check(os.WriteFile("prometheus.yml", []byte(config), 0o600))
	spawn("prometheus", "prometheus", "--config.file=prometheus.yml",
		"--storage.tsdb.path=prometheus", "--web.listen-address=127.0.0.1:9090")
	awaitURL("http://127.0.0.1:9090/-/ready")
}

func firingAlerts() (names []string) {
	var reply struct {
		Data struct {
			Alerts []struct {
				State  string
				Labels map[string]string
			}
		}
	}
	check(json.Unmarshal([]byte(must(get("http://127.0.0.1:9090/api/v1/alerts"))), &reply))
	for _, alert := range reply.Data.Alerts {
		if alert.State == "firing" {
			names = append(names, alert.Labels["alertname"])
		}
	}
	return names
}

func watchForWarnings(ctx context.Context) {
	fired := map[string]bool{}
	for pause(ctx, 10*time.Second) {
		for _, name := range firingAlerts() {
			if !fired[name] && !slices.Contains(alertsOfTheOperator, name) {
				fail("the alert %s fires", name)
			}
			fired[name] = true
		}
		begun := time.Now()
		output, err := run("diagnose")
		if wasCalm(begun, time.Now()) {
			checkDiagnosis(output, err, begun)
		}
	}
	if !fired["EtcdMemberReplaced"] {
		fail("no alert has reported a replacement, so the silence of the others proves nothing")
	}
}

func checkDiagnosis(output string, err error, begun time.Time) {
	if err != nil {
		fail("%v", err)
	}
	for line := range strings.Lines(output) {
		// Like the alert, this warning looks back. checkLogs finds elections that have no cause.
		isOfOperator := strings.Contains(line, "changes of the leader")
		switch {
		case !strings.HasPrefix(line, "warning: ") || isOfOperator:
		case isWarningOfStall(line, begun, time.Now()) || isWarningOfSlowDisk(line):
			log.Printf("the machine explains this %s", line)
		default:
			fail("diagnose: %s", line)
		}
	}
}

// checkLogs reports each kind of warning once. It returns how often each message has appeared since
// a time.
func checkLogs(since time.Time) map[string]int {
	counts, warnings := map[string]int{}, map[string][]string{}
	for _, member := range members {
		for line := range strings.Lines(string(must(os.ReadFile(member.name + ".log")))) {
			var entry struct {
				Level, Msg string
				Ts         time.Time
			}
			err := json.Unmarshal([]byte(line), &entry)
			if entry.Ts.After(since) {
				counts[entry.Msg]++
			}
			needsCause := entry.Level != "info" || strings.Contains(entry.Msg, "became leader")
			if err != nil || (needsCause && !hasCause(entry.Msg, entry.Ts)) {
				warnings[entry.Msg] = append(warnings[entry.Msg], member.name+": "+line)
			}
		}
	}
	for _, lines := range warnings {
		fail("%d warnings like this one from %s", len(lines), lines[0])
	}
	return counts
}

// checkPeriodicWork checks the counts of the messages in the last quarter of the run.
func checkPeriodicWork(counts map[string]int) {
	for _, work := range []string{
		"finished scheduled compaction", "saved snapshot to disk", "uploaded a full backup",
		"pruned the backup", "rehearsed a restore",
	} {
		log.Printf("%d times in the last quarter: %s", counts[work], work)
		if counts[work] == 0 {
			fail("no member has logged %q in the last quarter", work)
		}
	}
}
