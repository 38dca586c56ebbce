package tree

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// onWallClock lists the files with a test that starts a node in its own process, and outside a bubble. For each reason
// it has folders, which end with a colon, and their files without "_test.go".
var onWallClock = map[string]string{
	"kernel: real sockets, killed processes, the wall clock, or a measurement": `
		internal/mgmt: admission listeners
		internal/node: application atomic changes clocks kill node preflight redelivered streams
		internal/protocol/amqp1: alloc
		internal/protocol/kafka: cluster
		internal/protocol/mqtt: alloc
		internal/protocol/stomp: alloc
		internal/test/alteration: pause
		internal/test/logins: preauth
		warrentest: cost kill warrentest`,
	"outside client: another program": `
		internal/backup: s3
		internal/mgmt: rabbitmqadmin rabbitmqadmin2`,
	"outside client: its library waits while it holds a sync.Mutex, which stops a bubble's clock": `
		internal/node: minority
		internal/protocol/kafka: compaction`,
	"not moved yet: the test spins, or stalls a node by a sync.Mutex, which stops a bubble's clock": `
		internal/cluster/consensus: cluster future gather lease
		internal/node: cluster scrub`,
	"not moved yet: subtests share a cluster": `
		internal/mgmt: transactions
		internal/node: check partitions selectors subscriptions transactions
		internal/protocol/amqp1: cluster`,
	"not moved yet": `
		cmd/mqctl: alter backup complete kafka mqtt partitions people runtime script sessions suites verify
		examples/monitoring: monitoring
		internal/backup: alter create kafka merge qos2 repository restore
		internal/mgmt: alter compare delayed durable etag explain import kinds links_access lists peek preview
			quotas refuse replay reset rights selector session sessions stream_policy streamclients streams
			subscriptions superstreams topology traces transfer
		internal/mgmt/diagnosis: node queues quotas redact routes
		internal/node: alter browser compaction damage deadletter definitions delay features_monitoring
			former_names import logexchange monitoring mqtt_store operations partitions_monitoring quarantine
			quarantine_cluster quarantine_damage quarantine_kafka quorum_restart quotas recover reload repair replay
			sessions_monitoring streams_group streams_monitoring subscriptions_monitoring totals_monitoring
			version websocket
		internal/protocol/amqp1: connection delivery jms transaction
		internal/protocol/kafka: admin crossing groups input login permissions quotas records versions
		internal/protocol/mqtt: amqp10 connection delivery lifetime limits names operators qos2 store transient
		internal/protocol/stomp: connection reply script
		internal/test/logins: directory revoke tokens
		internal/test/streamwire: abuse load script tracking`,
}

var (
	startsNode   = regexp.MustCompile(`^(node\.Start(Stopped)?|(ephemeral|warrentest)\.Start|consensus\.Open)$`)
	startsBubble = regexp.MustCompile(`^bubble\.(Run|RunAlone|Subtest)$`)
)

// A test that starts nodes in its own process runs in a bubble, unless it has a reason.
func TestNodesStartInBubbles(t *testing.T) {
	needed := map[string]bool{} // by file
	for _, list := range onWallClock {
		var dir string
		for name := range strings.FieldsSeq(list) {
			if next, ok := strings.CutSuffix(name, ":"); ok {
				dir = next
			} else {
				needed[path.Join(dir, name+"_test.go")] = false
			}
		}
	}
	for _, p := range packages(t) {
		for file, tests := range wallClockTests(t, p) {
			if _, ok := needed[file]; !ok {
				t.Errorf("%s starts nodes on the wall clock, in %v: use bubble.Run, or list the file", file, tests)
			}
			needed[file] = true
		}
	}
	for file, is := range needed {
		if !is {
			t.Errorf("%s starts no node on the wall clock any more: take it off the list", file)
		}
	}
}

// wallClockTests returns the tests that start a node outside a bubble, by file. It follows calls within the package's
// test files, by their names alone.
func wallClockTests(t *testing.T, p *pkg) map[string][]string {
	callers, files := map[string][]string{}, map[string]string{} // by function
	var starting []string
	for _, head := range p.tests {
		file := p.fset.File(head.Package).Name()
		whole, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range whole.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			name := "." + f.Name.Name
			if f.Recv == nil {
				name = whole.Name.Name + name
			}
			if strings.HasPrefix(f.Name.Name, "Test") && f.Name.Name != "TestMain" {
				files[name] = file
			}
			for _, called := range callsOutsideBubbles(whole.Name.Name, f) {
				callers[called] = append(callers[called], name)
				if startsNode.MatchString(called) {
					starting = append(starting, name)
				}
			}
		}
	}
	found := map[string][]string{}
	for ; len(starting) > 0; starting = starting[1:] {
		name := starting[0]
		if file, ok := files[name]; ok && !slices.Contains(found[file], name) {
			found[file] = append(found[file], name)
		}
		starting = append(starting, callers[name]...)
		delete(callers, name)
	}
	return found
}

// callsOutsideBubbles returns what a function of the package own may call: "package.Function" and ".Method".
func callsOutsideBubbles(own string, f *ast.FuncDecl) (names []string) {
	ast.Inspect(f, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		switch called := call.Fun.(type) {
		case *ast.Ident:
			names = append(names, own+"."+called.Name)
		case *ast.SelectorExpr:
			names = append(names, "."+called.Sel.Name)
			if x, ok := called.X.(*ast.Ident); ok {
				name := x.Name + "." + called.Sel.Name
				names = append(names, name)
				return !startsBubble.MatchString(name)
			}
		}
		return true
	})
	return names
}
