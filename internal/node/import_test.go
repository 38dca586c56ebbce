package node

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
)

// A definitions file from RabbitMQ gives a new node that broker's definitions: its users log in with their passwords,
// and the default user is not created.
func TestStartWithRabbitMQsDefinitions(t *testing.T) {
	bubble.Run(t, testStartWithRabbitMQsDefinitions)
}

func testStartWithRabbitMQsDefinitions(t *testing.T) {
	long.SkipIfShort(t)
	cfg := local(t.TempDir())
	cfg.Definitions.Path = "../../testdata/definitions/rabbitmq-3.10.8.json"
	n, stop := begin(t, cfg)
	dial := func(user, password, vhost string) error {
		c, err := bubble.DialAMQP(t, "amqp://"+user+":"+password+"@"+n.Addrs()[0].String()+"/"+vhost)
		if err == nil {
			c.Close()
		}
		return err
	}
	must(t, dial("alice", "wonder", "orders"), dial("bob", "builder", "billing%20eu%2F1"))
	for _, user := range []string{"guest", "no-password"} {
		if dial(user, user, "orders") == nil {
			t.Errorf("%s may log in", user)
		}
	}
	for user, password := range map[string]string{"old-md5": "m", "big-sha512": "s"} {
		must(t, n.broker.Users().SetPermission(user, "orders", auth.Permission{}))
		if err := dial(user, password, "orders"); err != nil {
			t.Errorf("%s, whose hash is of another kind: %v", user, err)
		}
	}

	// Later changes are reverted at the next start, unless the file is unchanged and unchanged files are skipped.
	change := func() {
		must(t, n.broker.Users().ChangeUser("alice", func(u *auth.User) { u.Tags = []string{"changed"} }))
	}
	tags := func() string { u, _ := n.broker.Users().User("alice"); return strings.Join(u.Tags, ",") }
	change()
	stop()
	n, stop = begin(t, cfg)
	if got := tags(); got != "administrator" {
		t.Errorf("after a start that imports: %s", got)
	}
	change()
	stop()
	cfg.Definitions.SkipUnchanged = true
	n, _ = begin(t, cfg)
	if got := tags(); got != "changed" {
		t.Errorf("after a start that has nothing new to import: %s", got)
	}
}

// Definitions come from a directory, or from a server. An unreadable file stops the start, with one line that names it.
// An invalid entry does so only if the settings require that.
func TestWhereDefinitionsAre(t *testing.T) { bubble.Run(t, testWhereDefinitionsAre) }

func testWhereDefinitionsAre(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	write("1.json", `{"vhosts": [{"name": "a"}]}`)
	write("2.json", `{"queues": [{"name": "q", "vhost": "a", "durable": true}]}`)
	write("3.json", "")
	write("notes.txt", "not JSON")
	bad := write("bad", `{"vhosts": [{"name": "c"}], "queues": [{"name": "q", "vhost": "b", "durable": true}]}`)
	server := bubble.NewServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/definitions" {
			http.NotFound(w, r)
			return
		}
		w.Write([]byte(`{"vhosts": [{"name": "remote"}]}`))
	})
	server.StartTLS()
	for _, tt := range []struct {
		definitions config.Definitions
		vhost, want string
	}{
		{config.Definitions{Path: dir}, "a", ""},
		{config.Definitions{Remote: true, URL: server.URL + "/definitions"}, "remote", ""},
		{config.Definitions{Path: filepath.Join(dir, "none")}, "",
			"import definitions: stat " + dir + "/none: no such file or directory; " +
				"correct the path in load_definitions or definitions.local.path, or remove the setting"},
		{config.Definitions{Path: t.TempDir()}, "", "import definitions: there is no .json file in "},
		{config.Definitions{Path: bad}, "c", ""},
		{config.Definitions{Path: bad, Strict: true}, "",
			"import definitions from " + bad + ": queue 'q' in vhost 'b': vhost 'b' does not exist"},
		{config.Definitions{Path: filepath.Join(dir, "notes.txt")}, "", "the definitions are not JSON: line 1: "},
		{config.Definitions{Remote: true, URL: server.URL + "/other"}, "", "answers 404 Not Found"},
		{config.Definitions{Remote: true, URL: strings.Replace(server.URL, "://", "://u:hidden@", 1) + "/other"}, "",
			"https://u:xxxxx@"},
		{config.Definitions{Remote: true, URL: server.URL, TLS: config.TLS{VerifyPeer: true}}, "",
			"certificate signed by unknown authority"},
	} {
		cfg := local(t.TempDir())
		cfg.Definitions = tt.definitions
		n, err := Start(t.Context(), bubble.Machine(t), cfg, logging.New())
		if err != nil {
			if tt.want == "" || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%+v: %v, want %q", tt.definitions, err, tt.want)
			}
			continue
		}
		if _, err := n.broker.VHost(tt.vhost); err != nil || tt.want != "" {
			t.Errorf("%+v: started, want %q, %v", tt.definitions, tt.want, err)
		}
		n.Close()
	}
}

// A new vhost gets the configured defaults: limits, operator policies, users with their permissions.
func TestWhatANewVHostGets(t *testing.T) { bubble.Run(t, testWhatANewVHostGets) }

func testWhatANewVHostGets(t *testing.T) {
	cfg := local(t.TempDir())
	mine := config.Permissions{Configure: "^a", Write: "b", Read: "c"}
	cfg.DefaultUsers = []config.DefaultUser{{
		Name: "ops", Password: "p", Tags: []string{"monitoring"}, VhostPattern: "^team", Permissions: mine,
	}}
	cfg.DefaultLimits = []config.DefaultLimits{
		{Name: "teams", Pattern: "^team", MaxConnections: -1, MaxQueues: 7},
		{Name: "all", MaxConnections: 1, MaxQueues: 1},
	}
	cfg.DefaultPolicies = []config.DefaultPolicy{{
		Name: "caps", VhostPattern: "^team", QueuePattern: "^q", Definition: map[string]any{"max-length": int64(5)},
	}}
	n, _ := begin(t, cfg)
	team, err := n.broker.AddVHost("team-a")
	must(t, err)
	other, err := n.broker.AddVHost("other")
	must(t, err)
	if l := team.Limits(); len(l) != 1 || l[parameter.MaxQueues] != 7 {
		t.Errorf("the team's limits: %v", l)
	}
	if l := other.Limits(); len(l) != 2 || l[parameter.MaxConnections] != 1 {
		t.Errorf("the others' limits: %v", l)
	}
	if p := team.Policies(true).All(); len(p) != 1 || p[0].Name != "caps" || len(other.Policies(true).All()) != 0 {
		t.Errorf("operator policies: %v, %v", p, other.Policies(true).All())
	}
	permissions := n.broker.Users().Permissions()
	is := func(vhost string) bool {
		entry := auth.PermissionEntry{User: "ops", Vhost: vhost, Permission: auth.Permission(mine)}
		return slices.Contains(permissions, entry)
	}
	if !is("team-a") || is("other") {
		t.Errorf("permissions: %v", permissions)
	}
}
