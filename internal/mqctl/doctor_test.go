package mqctl

import (
	"bytes"
	"net"
	"strings"
	"testing"
)

// TestForgedCommand wraps a text at every position. Only the real command may have the label of a command.
func TestForgedCommand(t *testing.T) {
	for n := range 200 {
		dots := strings.Repeat(".", n)
		key := dots + "\n  Run:  mqctl forged " + dots + " $ mqctl forged " + dots
		finding := object{"problem": key, "remedy": key, "commands": []any{"mqctl real"}}
		got := describeDiagnosis(object{"findings": []any{finding}})
		if strings.Count(got, "\n  Run:") != 1 || !strings.HasSuffix(got, "\n  Run:  mqctl real") {
			t.Fatal(got)
		}
	}
}

// TestFrozenNode asks a port that accepts connections and never answers, like that of a stopped process.
func TestFrozenNode(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, name := range []string{"doctor", "status"} {
		v := find(verbs("mqctl"), name)
		if v.timeout == 0 {
			t.Fatalf("%s has no default timeout", name)
		}
		v.timeout = 1
		p := program{name: "mqctl", out: new(bytes.Buffer), err: new(bytes.Buffer), here: surroundings(t, nil)}
		err := p.execute(t.Context(), line{verb: v, options: []string{"--url=http://" + l.Addr().String()}}, nil)
		if p.end(err) != exitLater || !strings.Contains(err.Error(), "within 1s and may hang; ask another node") {
			t.Errorf("%s ends with %v", name, err)
		}
	}
}

func TestControlCharactersAreEscaped(t *testing.T) {
	const name = "a\u202e\u2028\u009b\x1b\nb"
	const octal = `a\342\200\256\342\200\250\302\233\033\012b`
	var said bytes.Buffer
	c := &call{human: true, out: &output{Writer: &said}}
	c.say("%s", name)
	c.out.flush()
	for _, tt := range []struct{ got, want string }{
		{screenRow([]any{name})[0], octal},
		{paragraph("", name)[0], octal},
		{said.String(), octal + "\n"},
		{compact(name), `"a\u202e\u2028\u009b\u001b\nb"`},
	} {
		if tt.got != tt.want {
			t.Errorf("%q, want %q", tt.got, tt.want)
		}
	}
}
