package mgmt_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/conformance"
	"github.com/warrenmq/warren/internal/test/long"
)

// rightsFile contains requests with RabbitMQ's responses for users with every tag. The beginning of the file describes
// the format.
const rightsFile = "../../testdata/management/rights.txt"

var rightsTags = []string{"", "management", "policymaker", "monitoring", "administrator"}

// A rightsBroker is a broker that gets requests from each of the users. The users have permissions in the vhost rights,
// or none at all.
type rightsBroker struct {
	t     *testing.T
	url   string
	names *strings.Replacer
}

// newRightsBroker creates the users and objects, and waits until the statistics include the client in the vhost.
func newRightsBroker(t *testing.T, url0, amqpURL string) *rightsBroker {
	t.Helper()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	b := &rightsBroker{t: t, url: url0, names: strings.NewReplacer()}
	must := func(method, path, body string) {
		t.Helper()
		if a := b.ask("guest", method, path, body); a.status >= 300 {
			t.Fatalf("%s %s: %d %s", method, path, a.status, a.body)
		}
	}
	must("PUT", "/api/vhosts/rights", "")
	must("PUT", "/api/permissions/rights/guest", `{"configure":".*","write":".*","read":".*"}`)
	for _, tag := range rightsTags {
		for _, user := range []string{"out-" + tag, "in-" + tag} {
			must("PUT", "/api/users/"+user, fmt.Sprintf(`{"password":%q,"tags":%q}`, user, tag))
		}
		must("PUT", "/api/permissions/rights/in-"+tag, `{"configure":".*","write":".*","read":".*"}`)
	}
	ch := dial(t, amqpURL+"rights")
	traffic(t, ch)
	for _, path := range []string{"/api/consumers", "/api/channels", "/api/connections"} {
		deadline := time.Now().Add(statsTime)
		for !strings.Contains(b.ask("guest", "GET", path, "").body, `"rights"`) {
			if time.Now().After(deadline) {
				t.Fatalf("%s does not have the client", path)
			}
			<-time.After(pollEvery)
		}
	}
	connections := parse[[]struct{ Name, Node, VHost string }](t, b.ask("guest", "GET", "/api/connections", "").body)
	for _, c := range connections {
		if c.VHost == "rights" {
			b.names = strings.NewReplacer("{connection}", url.PathEscape(c.Name),
				"{channel}", url.PathEscape(c.Name+" (1)"), "{node}", c.Node)
		}
	}
	return b
}

func (b *rightsBroker) ask(user, method, path, body string) answer {
	b.t.Helper()
	return send(b.t, b.url, user, method, b.names.Replace(path), body, http.Header{"Connection": {"close"}})
}

// line sends a request given as "METHOD PATH BODY".
func (b *rightsBroker) line(user, line string) answer {
	b.t.Helper()
	f := append(strings.SplitN(line, " ", 3), "")
	return b.ask(user, f[0], f[1], f[2])
}

// answers returns the responses to a request for each user, on one line. Before each of them it makes the requests in
// before.
func (b *rightsBroker) answers(before []string, request string) string {
	b.t.Helper()
	var all []string
	for _, tag := range rightsTags {
		var both []string
		for _, user := range []string{"out-" + tag, "in-" + tag} {
			for _, l := range before {
				b.line("guest", l)
			}
			a := b.line(user, request)
			said := fmt.Sprint(a.status)
			if a.status == http.StatusOK && strings.Contains(a.body, `"rights"`) {
				said += "+"
			}
			both = append(both, said)
		}
		all = append(all, strings.Join(both, "/"))
	}
	return strings.Join(all, " ")
}

// play makes all requests of the file, and returns its text with b's responses.
func (b *rightsBroker) play(text string) string {
	var out, before []string
	for line := range strings.SplitSeq(text, "\n") {
		switch {
		case strings.HasPrefix(line, "    "):
			continue
		case strings.HasPrefix(line, "! "):
			before = append(before, line[2:])
		case line == "":
			before = nil
		}
		out = append(out, line)
		if line != "" && line[0] >= 'A' && line[0] <= 'Z' {
			out = append(out, "    "+b.answers(before, line))
		}
	}
	return strings.Join(out, "\n")
}

func readRights(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(rightsFile)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func sameRights(t *testing.T, got, want string) {
	t.Helper()
	a, b := strings.Split(got, "\n"), strings.Split(want, "\n")
	if len(a) != len(b) {
		t.Fatalf("%d lines, want %d", len(a), len(b))
	}
	for i := range a {
		if a[i] != b[i] {
			t.Errorf("%s\n%s, want\n%s", a[i-1], a[i], b[i])
		}
	}
}

// TestRightsAsRabbitMQ checks that the permissions for each request are the same as in RabbitMQ.
func TestRightsAsRabbitMQ(t *testing.T) { bubble.Run(t, testRightsAsRabbitMQ) }

func testRightsAsRabbitMQ(t *testing.T) {
	long.SkipIfShort(t)
	h := start(t, nil)
	want := readRights(t)
	sameRights(t, newRightsBroker(t, h.url, h.amqp).play(want), want)
}

// TestRabbitMQRights checks that the responses in rights.txt are RabbitMQ's.
func TestRabbitMQRights(t *testing.T) {
	long.SkipIfShort(t)
	if !*rewrite {
		conformance.SkipIfVerified(t, rightsFile+".sum", rightsFile, "rights_test.go")
	}
	t.Parallel() // it waits most of the time
	r := conformance.StartRabbitMQ(t)
	want := readRights(t)
	got := newRightsBroker(t, "http://"+r.Management, "amqp://guest:guest@"+r.Addr+"/").play(want)
	if *rewrite {
		if err := os.WriteFile(rightsFile, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	sameRights(t, got, want)
}

// TestLoginInALink checks that credentials in the URL are accepted for definitions, for which older RabbitMQs made such
// links, and for no other request.
func TestLoginInALink(t *testing.T) { bubble.Run(t, testLoginInALink) }

func testLoginInALink(t *testing.T) {
	h := start(t, nil)
	h.must(http.StatusCreated, "PUT", "/api/users/plus", `{"password":"~~>~~?","tags":"administrator"}`)
	h.must(http.StatusCreated, "PUT", "/api/users/m", `{"password":"m","tags":"management"}`)
	base64 := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	for _, tt := range []struct {
		method, path, auth string
		status             int
	}{
		{"GET", "/api/definitions?download=x.json&auth=", base64("guest:guest"), 200},
		{"GET", "/api/definitions/%2F?auth=", base64("guest:guest"), 200},
		{"POST", "/api/definitions?auth=", base64("guest:guest"), 204},
		{"GET", "/api/definitions?auth=", base64("plus:~~>~~?"), 200}, // contains an unescaped plus, as scripts send it
		{"GET", "/api/definitions?auth=", base64("guest:wrong"), 401},
		{"GET", "/api/definitions?auth=", base64("m:m"), 401},
		{"GET", "/api/definitions?auth=", "x", 401},
		{"GET", "/api/queues?auth=", base64("guest:guest"), 401},
	} {
		if a := send(t, h.url, "", tt.method, tt.path+tt.auth, "{}", nil); a.status != tt.status {
			t.Errorf("%s %s%s: %d %s, want %d", tt.method, tt.path, tt.auth, a.status, a.body, tt.status)
		}
	}
}
