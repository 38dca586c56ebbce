package mqctl

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestBadInput checks the form of each error in the script of wrong input. TestScripts checks that mqctl prints them.
func TestBadInput(t *testing.T) {
	script, err := os.ReadFile("testdata/bad-input.txt")
	if err != nil {
		t.Fatal(err)
	}
	_, wrong, _ := strings.Cut(string(script), "# Commands and options")
	oneLine := regexp.MustCompile(`^.*\n2> Error: (.*)\n=> [1-9]`)
	remedy := regexp.MustCompile(`; \S|\. \S|it is '|is not first, |use bash`)
	jargon := regexp.MustCompile(`<<"|not_found|Validation failed|'rabbit'|s3cret`)
	for _, step := range strings.Split(wrong, "\n$ ")[1:] {
		if m := oneLine.FindStringSubmatch(step); m == nil || !remedy.MatchString(m[1]) || jargon.MatchString(m[1]) {
			t.Errorf("not one plain line with a remedy, and a status other than 0:\n%s", step)
		}
	}
}

// TestNoDestructiveSuggestion misspells each verb whose description says that it destroys something.
func TestNoDestructiveSuggestion(t *testing.T) {
	destroys := regexp.MustCompile(`^(Deletes|Removes|Closes|Resets|Rolls back|Stops the (broker|node))`)
	for _, v := range verbs("mqctl") {
		if strings.HasPrefix(v.name, "backup ") { // any other word is the location of a new backup
			continue
		}
		_, errs, status := mqctl(t, "mqctl", nil, "", strings.Fields(v.name+"x")...)
		if status != exitUsage || destroys.MatchString(v.about) && strings.Contains(errs, "Did you mean") {
			t.Errorf("%sx ends with %d and %q", v.name, status, errs)
		}
	}
}

func TestShortHelp(t *testing.T) {
	short, _, _ := mqctl(t, "mqctl", nil, "", "--help")
	all, _, _ := mqctl(t, "mqctl", nil, "", "help", "all")
	commands := regexp.MustCompile(`(?m)^    [a-z_]+  +[A-Z]`)
	if n := len(commands.FindAllString(short, -1)); n != 8 || strings.Contains(short, "list_queues") ||
		!strings.Contains(short, "topic         list, describe") {
		t.Errorf("the help describes %d commands:\n%s", n, short)
	}
	for _, v := range verbs("mqctl") {
		if !strings.Contains(all, "\n    "+v.name+" ") {
			t.Errorf("help all lacks %s", v.name)
		}
	}
}

// TestStatus checks which form of the status appears where. It finds the node in a folder of `make cluster`.
func TestStatus(t *testing.T) {
	n := startNode(t)
	holder(t, "amqp://guest:guest@"+n.Addrs()[0].String(), "/")
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("data/cluster/node0", 0o700); err != nil { // a node that was killed
		t.Fatal(err)
	}
	if err := os.Symlink(n.Settings().DataDir, "data/cluster/node1"); err != nil {
		t.Fatal(err)
	}
	const summary = `^Node       rabbit@localhost, running, up \d+\w( \d+\w)?
Version    Warren devel, compatible with RabbitMQ 3.13.7
Cluster    a single node
Alarms     none
Memory     [\d.]+ .B used; publishers are blocked above [\d.]+ .B
Disk       [\d.]+ .B free; publishers are blocked below [\d.]+ .B
Clients    1 connection, 2 channels, \d consumers
Messages   \d+ ready and \d+ unacknowledged, in 3 queues
Rates      \d+/s published, \d+/s delivered
Listeners  amqp 127.0.0.1:\d+, stream 127.0.0.1:\d+, http 127.0.0.1:\d+
Data       /.*
'mqctl doctor' .*
$`
	for _, tt := range []struct {
		command  string
		terminal bool
		want     string
	}{
		{"mqctl status", true, summary},
		{"mqctl status --full", true, `RabbitMQ version: 3.13.7\nWarren version: devel\n`},
		{"mqctl status", false, `RabbitMQ version: 3.13.7\nWarren version: devel\n`},
		{"mqctl report", true, `RabbitMQ version: 3.13.7\nWarren version: devel\n`},
		{"mqctl status --formatter json", true, `"warren_version":"devel"`},
		{"rabbitmqctl status", true, `RabbitMQ version: 3.13.7\nNode name`},
		{"mqctl cluster_status", true, `^a single node\nnode  +type .*\nrabbit@localhost  disc  running .* devel\n$`},
		{"mqctl cluster_status", false, `: RabbitMQ 3.13.7 on go\S+ \(Warren devel\)\n`},
		{"mqctl cluster_status --formatter json", false, `"warren_version":"devel"`},
		{"rabbitmqctl cluster_status", true, `: RabbitMQ 3.13.7 on go\S+\n`},
		{"mqctl --node node0 status", true, `^Error: no broker runs with its data in .*node0; start`},
	} {
		var out bytes.Buffer
		words := strings.Fields(tt.command)
		p := program{name: words[0], out: &out, err: &out, here: surroundings(t, nil), terminal: tt.terminal}
		p.run(t.Context(), words[1:])
		if !regexp.MustCompile(tt.want).Match(out.Bytes()) {
			t.Errorf("%s, terminal %v, prints\n%s\nwant %s", tt.command, tt.terminal, &out, tt.want)
		}
	}
}

// TestPerfExplainsLatency checks that only a run without a rate says why its latency is high.
func TestPerfExplainsLatency(t *testing.T) {
	uri := "amqp://guest:guest@" + startNode(t).Addrs()[0].String()
	for rate, want := range map[string]bool{"0": true, "5000": false} {
		_, errs, status := mqctl(t, "mqctl", nil, "", "perf", "--uri", uri, "-m", "100", "--warmup", "0", "-r", rate)
		if status != 0 || strings.Contains(errs, "add --rate") != want {
			t.Errorf("--rate %s ends with %d and %q", rate, status, errs)
		}
	}
}

func TestStatusSetsStreamsApart(t *testing.T) {
	totals := object{"messages_ready": 12, "messages_unacknowledged": 1, "messages_retained": 10}
	const want = "2 ready, 1 unacknowledged and 10 retained by streams"
	if got := messageSummary(object{"queue_totals": totals}); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
