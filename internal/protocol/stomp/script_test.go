package stomp_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/warrentest"
)

// TestScripts runs the scripts in testdata/*.txt. Each begins with "== NAME", and has a broker of its own.
//
//	set SETTING                      before all other lines
//	a> COMMAND, name:value, =BODY    client a sends a frame; it first connects as guest, unless the frame is CONNECT
//	a! COMMAND, …                    the same with a receipt, which must be the next frame
//	a> "BYTES"                       sends these bytes, without connecting first
//	a< COMMAND, name:value, =BODY    the next frame has these. Further forms: !name, if the header must be absent;
//	                                 name=VAR, to use the header's value as $VAR later; ~TEXT, for a part of the body
//	a< EOF                           follows each ERROR by itself
//	a- close                         closes the socket; "a- shutdown" ends only the client's output
//	PUT PATH BODY                    calls the management API; likewise POST and DELETE
//	GET PATH, PART, !PART            waits until the answer has some parts, and lacks others
//	user NAME CONFIGURE WRITE READ   creates a user whose password is its name, or changes its permissions
//	queue NAME: BODIES               takes all ready messages; a redelivered one ends with *
//	block, unblock, restart          of the broker
func TestScripts(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("no scripts")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		for _, script := range strings.Split("\n"+string(text), "\n== ")[1:] {
			lines := strings.Split(script, "\n")
			bubble.Subtest(t, lines[0], func(t *testing.T) { runScript(t, lines[1:]) })
		}
	}
}

func TestAnonymousClientFromAnotherMachine(t *testing.T) {
	t.Parallel()
	runScript(t, []string{
		`set stomp.proxy_protocol = true`,
		`a> "PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\nCONNECT\n\n\x00"`, `a< CONNECTED`,
		`b> "PROXY TCP4 192.0.2.1 127.0.0.1 1 2\r\nCONNECT\n\n\x00"`, `b< ERROR, message:Bad CONNECT`,
	})
}

type player struct {
	t         *testing.T
	broker    *warrentest.Broker
	clients   map[string]*client
	variables []string // pairs for strings.NewReplacer
}

func runScript(t *testing.T, lines []string) {
	var settings string
	for strings.HasPrefix(lines[0], "set ") {
		settings, lines = settings+lines[0][len("set "):]+"\n", lines[1:]
	}
	broker := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings(settings))
	p := player{t: t, broker: broker, clients: map[string]*client{}}
	var current string
	defer func() {
		if t.Failed() {
			t.Logf("at the line: %s", current)
		}
	}()
	for _, current = range lines {
		if current != "" && current[0] != '#' {
			p.step(strings.NewReplacer(p.variables...).Replace(current))
		}
	}
}

func (p *player) step(line string) {
	t, n := p.t, p.broker.Node(0)
	verb, rest, _ := strings.Cut(line, " ")
	parts, name := strings.Split(rest, ", "), verb[:len(verb)-1]
	switch verb {
	case "PUT", "POST", "DELETE":
		path, body, _ := strings.Cut(rest, " ")
		api(t, n, verb, path, body)
	case "GET":
		await(t, n, parts[0], parts[1:]...)
	case "user":
		f := strings.Fields(rest)
		api(t, n, "PUT", "users/"+f[0], fmt.Sprintf(`{"password": %q, "tags": ""}`, f[0]))
		api(t, n, "PUT", "permissions/%2F/"+f[0],
			fmt.Sprintf(`{"configure": %q, "write": %q, "read": %q}`, f[1], f[2], f[3]))
	case "queue":
		queue, want, _ := strings.Cut(rest, ":")
		equal(t, "the messages in "+queue, drain(t, n, queue), strings.TrimSpace(want))
	case "block":
		p.broker.Block()
	case "unblock":
		p.broker.Unblock()
	case "restart":
		p.broker.Restart()
	case name + ">", name + "!":
		p.send(name, rest, parts, verb == name+"!")
	case name + "<":
		p.expect(name, parts)
	case name + "-":
		if nc := p.clients[name].nc; rest == "shutdown" {
			must(t, nc.(interface{ CloseWrite() error }).CloseWrite())
		} else {
			nc.Close()
			delete(p.clients, name)
		}
	default:
		t.Fatal("unknown verb")
	}
}

func (p *player) send(name, text string, parts []string, receipt bool) {
	raw, notRaw := strconv.Unquote(text)
	if p.clients[name] == nil && (notRaw == nil || parts[0] == "CONNECT") {
		p.clients[name] = dial(p.t, p.broker.Node(0))
	} else if p.clients[name] == nil {
		p.clients[name] = connect(p.t, p.broker.Node(0))
	}
	c, body := p.clients[name], ""
	if last, ok := strings.CutPrefix(parts[len(parts)-1], "="); ok {
		body, parts = last, parts[:len(parts)-1]
	}
	switch {
	case notRaw == nil:
		c.write(raw)
	case receipt:
		c.ask(parts[0], body, parts[1:]...)
	default:
		c.send(parts[0], body, parts[1:]...)
	}
}

func (p *player) expect(name string, parts []string) {
	c := p.clients[name]
	f := c.expect(parts[0])
	for _, part := range parts[1:] {
		var ok bool
		header, want, hasValue := strings.Cut(part, ":")
		switch {
		case part[0] == '=':
			body, err := strconv.Unquote(part[1:])
			ok = f.body == part[1:] || err == nil && f.body == body
		case part[0] == '~':
			ok = strings.Contains(f.body, part[1:])
		case part[0] == '!':
			_, present := f.headers[part[1:]]
			ok = !present
		case hasValue:
			ok = f.headers[header] == want
		default:
			header, variable, _ := strings.Cut(part, "=")
			value := f.headers[header]
			p.variables, ok = append([]string{"$" + variable, value}, p.variables...), value != ""
		}
		if !ok {
			p.t.Fatalf("%q is wrong about %s", f, part)
		}
	}
	if f.command == "ERROR" {
		c.expect("EOF")
	}
	if f.command == "ERROR" || f.command == "EOF" {
		c.nc.Close()
		delete(p.clients, name)
	}
}
