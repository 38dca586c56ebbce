package mqctl

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/mqctl/perf"
	"github.com/warrenmq/warren/internal/node"
)

// mqctl runs one command line of the program under the given name, and returns its output and exit status.
func mqctl(t *testing.T, name string, env map[string]string, in string, args ...string) (out, errs string, status int) {
	t.Helper()
	var o, e bytes.Buffer
	p := program{name: name, in: strings.NewReader(in), out: &o, err: &e, here: surroundings(t, env)}
	status = p.run(t.Context(), args)
	return o.String(), e.String(), status
}

// surroundings returns a RabbitMQ installation that is configured only by these variables.
func surroundings(t *testing.T, env map[string]string) *rabbitmq.Installation {
	t.Helper()
	all := []string{"RABBITMQ_CONFIG_BASE=" + t.TempDir()}
	for name, value := range env {
		all = append(all, name+"="+value)
	}
	here, err := rabbitmq.Detect(all)
	if err != nil {
		t.Fatal(err)
	}
	return here
}

// TestCommands runs commands that need no node.
func TestCommands(t *testing.T) {
	for _, tt := range []struct {
		program, args string
		out, err      string // beginning of the expected output
		status        int
	}{
		{"mqctl", "version", "mqctl ", "", 0},
		{"mqctl", "--version", "mqctl ", "", 0},
		{"rabbitmqctl", "--version", compatibleVersion + "\n", "", 0},
		{"mqctl", "", "Usage\n\n    mqctl ", "", 0},
		{"mqctl", "perf --help", "NAME:\n   mqctl perf - Generates load", "", 0},
		{"mqctl", "perf --uri http://x", "", `Error: "http://x" is not a URI`, 1},
		{"mqctl", "--quiet perf", "", "The options of 'perf' stand behind it: mqctl perf --help", exitUsage},
		{"mqctl", "perf --producers 0 --consumers 0", "", "Error: perf: neither producers nor consumers", 1},
		{"rabbitmqctl", "", "", "Usage\n\n    rabbitmqctl ", exitUsage},
		{"rabbitmqctl", "set_topic_permissions --help", "\nUsage\n\n    rabbitmqctl set_topic_permissions", "", 0},
		{"rabbitmqctl", "list_queuez", "",
			"\nCommand 'list_queuez' not found. \nDid you mean 'list_queues'", exitUsage},
		{"rabbitmqctl", "add_vhost", "",
			"Error (argument validation): not enough arguments.\nArguments given:\n\tadd_vhost\n", exitUsage},
		{"rabbitmqctl", "add_vhost a b", "", "Error (argument validation): too many arguments.\n", exitUsage},
		{"rabbitmqctl", "add_vhost a --bogus", "",
			"Error (argument validation): Invalid options for this command:\n--bogus : \n", exitUsage},
		{"rabbitmqctl", "set_policy a b c --priority x", "",
			"Error (argument validation): Invalid options for this command:\n", exitUsage},
		{"rabbitmqctl", "-n rabbit@elsewhere list_queues", "",
			"Error: unable to perform an operation on node 'rabbit@elsewhere'", exitUnavailable},
		{"rabbitmqctl", "--data /nowhere list_queues", "", "Error: unable to perform an operation", exitUnavailable},
		{"rabbitmqctl", "--url nonsense list_queues", "", `"nonsense" is not an address`, 1},
		{"mqctl", "--url http://127.0.0.1:1 declare queue name=q queue_type=quorum arguments=[]", "",
			"Error: Argument \"arguments\" is not", exitUsage},
		{"mqctl", "--url http://127.0.0.1:1 migrate from amqp://old", "",
			"Error: The URI is that of RabbitMQ's management API", exitData},
		{"rabbitmq-queues", "add_user a b", "", "\nCommand 'add_user' not found.", exitUsage},
	} {
		out, errs, status := mqctl(t, tt.program, nil, "", strings.Fields(tt.args)...)
		if !strings.HasPrefix(out, tt.out) || !strings.HasPrefix(errs, tt.err) || status != tt.status {
			t.Errorf("%s %s ends with %d, prints %q and the error %q, want %d, %q, %q",
				tt.program, tt.args, status, out, errs, tt.status, tt.out, tt.err)
		}
	}
}

func TestSplit(t *testing.T) {
	table := verbs("mqctl")
	for _, tt := range []struct{ given, verb, options, args string }{
		{"list_queues", "list_queues", "", ""},
		{"-n rabbit@h -q list_queues name messages -p /v", "list_queues", "--n=rabbit@h --q --p=/v", "name messages"},
		{"set_policy a b c --priority -1 --apply-to=queues", "set_policy", "--priority=-1 --apply-to=queues", "a b c"},
		{"set_user_tags u -- -x -y", "set_user_tags", "", "u -x -y"},
		{"delete_queue -e -u q", "delete_queue", "--e --u", "q"},
		{"add_user u -5", "add_user", "", "u -5"},
	} {
		l := split("mqctl", table, strings.Fields(tt.given))
		if l.verb == nil || l.verb.name != tt.verb ||
			strings.Join(l.options, " ") != tt.options || strings.Join(l.args, " ") != tt.args || l.unknown != "" {
			t.Errorf("split(%s) = %+v, want %s, options %s, arguments %s", tt.given, l, tt.verb, tt.options, tt.args)
		}
	}
}

// TestTableOfVerbs checks that every verb has a heading, and that its description names its arguments.
func TestTableOfVerbs(t *testing.T) {
	seen := map[string]bool{}
	for _, v := range verbs("mqctl") {
		known := false
		for _, g := range groups {
			known = known || g == v.group
		}
		if !known {
			t.Errorf("%s stands under %q, which the help does not have", v.name, v.group)
		}
		if seen[v.name] {
			t.Errorf("there are two verbs %s", v.name)
		}
		seen[v.name] = true
		if v.about == "" || strings.HasSuffix(v.about, ".") {
			t.Errorf("%s: %q is not a line of help", v.name, v.about)
		}
	}
}

func TestVersion(t *testing.T) {
	if compatibleVersion != node.CompatibleVersion {
		t.Errorf("the node is compatible with %s", node.CompatibleVersion)
	}
}

func TestEndpoint(t *testing.T) {
	for _, tt := range []struct {
		uris string
		want perf.Endpoint
	}{
		{"amqp://h", perf.Endpoint{Addrs: []string{"h:5672"}}},
		{"amqp://u:p%40@h:1/", perf.Endpoint{Addrs: []string{"h:1"}, User: "u", Password: "p@"}},
		{"amqp://u:p@[::1]:1/%2fv amqp://other",
			perf.Endpoint{Addrs: []string{"[::1]:1", "other:5672"}, User: "u", Password: "p", Vhost: "/v"}},
		{"amqp://h/%2f", perf.Endpoint{Addrs: []string{"h:5672"}, Vhost: "/"}},
	} {
		if got, err := endpoint(strings.Fields(tt.uris)); err != nil || !reflect.DeepEqual(got, tt.want) {
			t.Errorf("endpoint(%s) = %+v, %v, want %+v", tt.uris, got, err, tt.want)
		}
	}
}
