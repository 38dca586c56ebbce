package streamwire

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// FuzzConnection sends any bytes on an open connection that has publishers and subscriptions. The node must not panic,
// must send only well-formed frames, and must close its side after the client.
func FuzzConnection(f *testing.F) {
	for _, seed := range scriptFrames() {
		f.Add(seed)
	}
	b := startWarren(f)
	b.prepare()
	b.call("PUT", "permissions/v/u", `{"configure": "^[sto](-.)?$", "write": ".*", "read": ".*"}`)
	b.call("PUT", "vhost-limits/v/max-queues", `{"value": 10}`)
	b.call("PUT", "policies/v/small", `{"pattern": "", "definition": {"max-length-bytes": 10000}}`)
	opening := frames(append(handshake(), "create s", `declare-publisher 1 "" s`, "declare-publisher 2 r s",
		"subscribe 1 s last 1", "subscribe 2 s next 1 single-active-consumer=true name=g")...)
	f.Fuzz(func(t *testing.T, input []byte) {
		p := &peer{dial(b.addr), t}
		p.write(opening)
		p.finish(input)
	})
}

// scriptFrames returns the small frames of the scripts, as one input for each scenario.
func scriptFrames() (all [][]byte) {
	for _, file := range must(filepath.Glob(scripts)) {
		for scenario := range strings.SplitSeq(string(must(os.ReadFile(file))), "\n== ") {
			var seed []byte
			for line := range strings.Lines(scenario) {
				_, command, _ := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(line, "do "), " &\n"), " ")
				seed = append(seed, small(command)...)
			}
			all = append(all, seed)
		}
	}
	return all
}

// small returns the frame of a command, or nil if it is large or no command.
func small(command string) (b []byte) {
	defer func() { recover() }()
	b = frames(command)
	if len(b) > 1000 {
		return nil
	}
	return b
}
