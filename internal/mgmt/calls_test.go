package mgmt_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A call is a request of testdata/management/calls.txt with RabbitMQ's response:
//
//	# what it is about
//	GET /api/queues/cmp/q until=message_stats.publish
//	200
//	    arguments.x-max-length number
//
// A successful response is reduced to the fields and their types; a refusal is kept completely, as is any response with
// the option exact. The option until repeats the request until its fields, separated by commas, are present, because
// RabbitMQ's statistics come late. The option as names another user.
type call struct {
	comments     []string
	method, path string
	options      []string
	body         string
	want         []string
}

func (c *call) request() string {
	words := slices.Concat([]string{c.method, c.path}, c.options, []string{c.body})
	return strings.TrimRight(strings.Join(words, " "), " ")
}

func (c *call) option(name string) (string, bool) {
	for _, o := range c.options {
		if k, v, _ := strings.Cut(o, "="); k == name {
			return v, true
		}
	}
	return "", false
}

func parseCalls(text string) (all []*call, err error) {
	for block := range strings.SplitSeq(text, "\n\n") {
		c := &call{}
		for line := range strings.SplitSeq(strings.Trim(block, "\n"), "\n") {
			switch {
			case strings.HasPrefix(line, "#"):
				c.comments = append(c.comments, line)
			case c.method != "":
				c.want = append(c.want, line)
			case line != "":
				words := line
				if at := strings.IndexAny(line, "{["); at > 0 && line[at-1] == ' ' {
					words, c.body = line[:at], line[at:]
				}
				f := strings.Fields(words)
				if len(f) < 2 {
					return nil, fmt.Errorf("%q is not a request", line)
				}
				c.method, c.path, c.options = f[0], f[1], f[2:]
			}
		}
		all = append(all, c)
	}
	return all, nil
}

func formatCalls(all []*call) string {
	var b strings.Builder
	for i, c := range all {
		if i > 0 {
			b.WriteString("\n")
		}
		for _, l := range c.comments {
			b.WriteString(l + "\n")
		}
		if c.method != "" {
			b.WriteString(c.request() + "\n" + strings.Join(c.want, "\n") + "\n")
		}
	}
	return b.String()
}

// A side is a broker that receives the calls.
type side struct {
	url, amqp string
	names     *strings.Replacer // replaces {connection} and the like
	node      string
}

// prepare opens the connection that the calls refer to: it has published and consumed in the vhost cmp.
func (s *side) prepare(t *testing.T) {
	t.Helper()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	ask := func(method, path, body string) answer { return send(t, s.url, "guest", method, path, body, nil) }
	// A busy RabbitMQ answers before it lists itself as running.
	wait.Until(t, "the node runs", func() bool {
		return strings.Contains(ask("GET", "/api/vhosts/%2F?columns=cluster_state", "").body, `"running"`)
	})
	ask("DELETE", "/api/vhosts/cmp", "")
	for _, r := range [][3]string{
		{"PUT", "/api/vhosts/cmp", "{}"},
		{"PUT", "/api/permissions/cmp/guest", `{"configure":".*","write":".*","read":".*"}`},
		{"PUT", "/api/users/cmpmon", `{"password":"cmpmon","tags":"monitoring"}`},
		{"PUT", "/api/users/cmpman", `{"password":"cmpman","tags":"management"}`},
		{"PUT", "/api/users/cmppol", `{"password":"cmppol","tags":"policymaker"}`},
		{"PUT", "/api/users/cmpnone", `{"password":"cmpnone","tags":""}`},
		{"PUT", "/api/permissions/cmp/cmpman", `{"configure":"^a","write":"^a","read":"^a"}`},
	} {
		if a := ask(r[0], r[1], r[2]); a.status >= 300 {
			t.Fatalf("%v: %d %s", r, a.status, a.body)
		}
	}
	t.Cleanup(func() {
		ask("DELETE", "/api/vhosts/cmp", "")
		for _, u := range []string{"cmpmon", "cmpman", "cmppol", "cmpnone"} {
			ask("DELETE", "/api/users/"+u, "")
		}
	})
	ch := dial(t, s.amqp+"cmp")
	traffic(t, ch)
	connections := parse[[]struct{ Name, Node, VHost string }](t, ask("GET", "/api/overview", "").listed(t, ask))
	for _, c := range connections {
		if c.VHost == "cmp" {
			s.node = c.Node
			s.names = strings.NewReplacer("{connection}", url.PathEscape(c.Name),
				"{channel}", url.PathEscape(c.Name+" (1)"), "{node}", c.Node)
			return
		}
	}
	t.Fatal("the connection is not listed")
}

// listed waits until there is a connection in the vhost cmp, and returns the list.
func (answer) listed(t *testing.T, ask func(method, path, body string) answer) string {
	for deadline := time.Now().Add(statsTime); ; {
		list := ask("GET", "/api/connections", "").body
		if strings.Contains(list, `"vhost":"cmp"`) || time.Now().After(deadline) {
			return list
		}
		<-time.After(pollEvery)
	}
}

const (
	statsTime = 3 * time.Minute // limit for RabbitMQ's statistics to appear
	pollEvery = 200 * time.Millisecond
)

// make makes one call and returns the response in the format of calls.txt.
func (s *side) make(t *testing.T, c *call) []string {
	t.Helper()
	user := "guest"
	if as, ok := c.option("as"); ok {
		user = as
	}
	until, waits := c.option("until")
	for deadline := time.Now().Add(statsTime); ; {
		// RabbitMQ closes a connection without notice after some refusals: no connection is used twice.
		a := send(t, s.url, user, c.method, s.names.Replace(c.path), s.names.Replace(c.body),
			http.Header{"Connection": {"close"}})
		status := fmt.Sprint(a.status)
		if a.body == "" {
			return []string{status}
		}
		d := json.NewDecoder(strings.NewReader(a.body))
		d.UseNumber()
		var v any
		if err := d.Decode(&v); err != nil {
			return []string{status + " (not JSON)"}
		}
		if _, exact := c.option("exact"); exact || a.status >= 400 {
			return []string{status + " " + strings.ReplaceAll(term.JSON(v), s.node, "{node}")}
		}
		fields := shape(v)
		if !waits || hasFields(fields, until) || time.Now().After(deadline) {
			out := []string{status}
			for _, f := range fields {
				out = append(out, "    "+strings.ReplaceAll(f, s.node, "{node}"))
			}
			return out
		}
		<-time.After(pollEvery)
	}
}

// hasFields reports whether a result of shape has all the names of a list with commas.
func hasFields(fields []string, names string) bool {
	for name := range strings.SplitSeq(names, ",") {
		if !slices.ContainsFunc(fields, func(f string) bool { return strings.HasPrefix(f, name+" ") }) {
			return false
		}
	}
	return true
}
